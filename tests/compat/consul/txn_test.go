package consul

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"quorate/tests/compat/harness"
)

// A txnSide is Consul or a proxy, with its two sessions.
type txnSide struct {
	kv       *api.KV
	sessions [2]string
}

// A step is an operation, without what differs between the sides.
type step struct {
	verb       api.KVOp
	key, value string
	flags      uint64
	slot       int
	isCurrent  bool
}

func randomSteps(random *rand.Rand) (steps []step) {
	verbs := []api.KVOp{
		api.KVSet, api.KVSet, api.KVSet, api.KVCAS, api.KVLock, api.KVLock, api.KVUnlock, api.KVDelete, api.KVDeleteCAS,
		api.KVDeleteTree, api.KVGet, api.KVGetTree, api.KVGetTree, api.KVCheckIndex, api.KVCheckSession, api.KVCheckNotExists,
	}
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	for range 1 + random.IntN(5) {
		steps = append(steps, step{
			verb: verbs[random.IntN(len(verbs))], key: pick("a", "a/b", "a/c", "b"), value: pick("", "x", "y"),
			flags: random.Uint64N(2), slot: random.IntN(2), isCurrent: random.IntN(4) > 0,
		})
	}
	return steps
}

var indexes = regexp.MustCompile(`index \d+ != \d+`)

// run describes the answer to a transaction, and the keys after it.
func (s txnSide) run(t *testing.T, steps []step) string {
	list := func() api.KVPairs {
		pairs, _, err := s.kv.List("", nil)
		harness.Check(t, err)
		return pairs
	}
	before := map[string]uint64{}
	for _, pair := range list() {
		before[pair.Key] = pair.ModifyIndex
	}
	var ops api.KVTxnOps
	for _, step := range steps {
		op := &api.KVTxnOp{Verb: step.verb, Key: step.key, Value: []byte(step.value), Flags: step.flags}
		if step.isCurrent {
			op.Index = before[step.key]
		}
		if step.verb == api.KVLock || step.verb == api.KVUnlock || step.verb == api.KVCheckSession {
			op.Session = s.sessions[step.slot]
		}
		ops = append(ops, op)
	}
	done, answer, _, err := s.kv.Txn(ops, nil)
	harness.Check(t, err)
	text := fmt.Sprintln(done)
	for _, failure := range answer.Errors {
		text += fmt.Sprintln(failure.OpIndex, indexes.ReplaceAllString(failure.What, "index"))
	}
	for _, p := range answer.Results {
		// Indexes are left out, since Consul 1.7 answers a write that changes nothing with the index 0.
		text += fmt.Sprintf("%q=%q flags %d locks %d held by %q\n", p.Key, p.Value, p.Flags, p.LockIndex, p.Session)
	}
	for _, p := range list() {
		text += fmt.Sprintf("then %q=%q flags %d locks %d held by %q, unchanged %t\n",
			p.Key, p.Value, p.Flags, p.LockIndex, p.Session, p.ModifyIndex == before[p.Key])
	}
	return strings.NewReplacer(s.sessions[0], "first", s.sessions[1], "second").Replace(text)
}

// TestSameTransactionsAsConsul sends random transactions to Consul and to a proxy.
func TestSameTransactionsAsConsul(t *testing.T) {
	var sides [2]txnSide
	for i, address := range []string{realConsul(t), harness.Ledger(t).Proxy(t).Consul} {
		client := connect(t, address)
		sides[i].kv = client.KV()
		for slot := range sides[i].sessions {
			id, _, err := client.Session().Create(&api.SessionEntry{TTL: time.Hour.String()}, nil)
			harness.Check(t, err)
			sides[i].sessions[slot] = id
		}
	}
	random, done := rand.New(rand.NewPCG(1, 0)), 0
	count := must(strconv.Atoi(cmp.Or(os.Getenv("COMPAT_REQUESTS"), "500")))(t)
	for turn := range count {
		steps := randomSteps(random)
		want, got := sides[0].run(t, steps), sides[1].run(t, steps)
		if got != want {
			t.Fatalf("transaction %d: %+v\nproxy:  %s\nConsul: %s", turn, steps, got, want)
		}
		if strings.HasPrefix(want, "true") {
			done++
		}
	}
	if t.Logf("%d of %d transactions succeeded", done, count); done < count/5 {
		t.Error("that is too few to compare their effects")
	}
}
