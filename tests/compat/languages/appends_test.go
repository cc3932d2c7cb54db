package languages

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

const (
	entries = 500
	// A kill begins after this many commits. At most `leeway` later, the relays pause until it is done.
	killPrimaryAt, killProxyAt, leeway = 150, 300, 100
)

// traffic is what the relays of two proxies have seen. They lose every fifth answer.
type traffic struct {
	lock    sync.Mutex
	changed *sync.Cond
	// New requests wait while there are `pauseAt` commits.
	pauseAt int
	ended   bool
	// survivor is the address of the proxy that is not killed.
	survivor string
	dead     [2]bool
	// signer has the proxy that has signed each transaction, by id.
	signer    map[string]int
	committed map[string]bool
	// crossed counts the transactions that one proxy has signed, and the other has committed.
	answers, lost, lostCommits, unanswered, conflicts, crossed int
}

// update changes or reads the traffic.
func (x *traffic) update(change func()) {
	x.lock.Lock()
	defer x.lock.Unlock()
	defer x.changed.Broadcast()
	change()
}

// await returns once the condition holds, or the program has ended. It needs the lock.
func (x *traffic) await(condition func() bool) {
	for !x.ended && !condition() {
		x.changed.Wait()
	}
}

func (x *traffic) handle(number int, address string, r request) (passed *answer) {
	var dead, hadConflict bool
	x.update(func() {
		x.await(func() bool { return len(x.committed) < x.pauseAt })
		dead = x.dead[number]
	})
	// Another program may get the port of a dead proxy.
	if !dead {
		passed = r.pass(address)
	}
	x.update(func() {
		if passed == nil {
			x.unanswered++
		} else if x.record(number, r.route, passed) {
			passed = nil
		}
		hadConflict = x.conflicts > 0
	})
	// Until one has met a 409, short-lived transactions reach the program too late.
	if !hadConflict && passed != nil && strings.Contains(r.body, `"valid_for_ms":1000}`) {
		x.outlast(passed)
	}
	return passed
}

// outlast commits reads until the ledger's time has passed the validity of a signed transaction.
func (x *traffic) outlast(signed *answer) {
	var times struct {
		ValidUntil int64 `json:"valid_until_ms"`
		Now        int64 `json:"time_ms"`
	}
	post := func(route, body string) string {
		if a := (request{route, "application/json", body}).pass(x.survivor); a != nil && a.status == http.StatusOK {
			return a.body
		}
		return "{}"
	}
	json.Unmarshal([]byte(signed.body), &times)
	for ended := false; !ended && times.Now <= times.ValidUntil; x.update(func() { ended = x.ended }) {
		time.Sleep(300 * time.Millisecond)
		json.Unmarshal([]byte(post("submit", post("sign", `{"operations":[{"op":"get","key":"clock"}]}`))), &times)
	}
}

// record counts an answer, and says whether to lose it.
func (x *traffic) record(number int, route string, a *answer) (lose bool) {
	var body struct{ Txid string }
	ok := a.status == http.StatusOK && json.Unmarshal([]byte(a.body), &body) == nil
	switch {
	case a.status == http.StatusConflict:
		x.conflicts++
	case ok && route == "sign":
		x.signer[body.Txid] = number
	case ok && !x.committed[body.Txid]:
		x.committed[body.Txid] = true
		if x.signer[body.Txid] != number {
			x.crossed++
		}
	}
	if x.answers++; x.answers%5 != 0 {
		return false
	}
	x.lost++
	if ok && route == "submit" {
		x.lostCommits++
	}
	return true
}

func appendExactlyOnce(t *testing.T, l language) {
	source, err := os.ReadFile(filepath.Join("appends", l.appends))
	harness.Check(t, err)
	shell, ledger := l.install(t, l.appends, string(source)), harness.Ledger(t)
	x := &traffic{pauseAt: killPrimaryAt + leeway, signer: map[string]int{}, committed: map[string]bool{}}
	x.changed = sync.NewCond(&x.lock)
	end := func() { x.update(func() { x.ended = true }) }
	defer end()

	proxies, script := []*harness.Proxy{ledger.HTTPProxy(t), ledger.HTTPProxy(t)}, fmt.Sprint(l.run, " ", l.appends, " ", entries)
	x.survivor = proxies[1].HTTP
	for number, proxy := range proxies {
		script += " " + relay(t, func(r request) *answer { return x.handle(number, proxy.HTTP, r) })
	}
	result := make(chan error, 1)
	go func() {
		_, err := shell.try(t, script)
		result <- err
		end()
	}()

	killAt := func(commits int, what string, kill func()) {
		var ended bool
		x.update(func() {
			x.pauseAt = commits + leeway
			x.changed.Broadcast()
			x.await(func() bool { return len(x.committed) >= commits })
			ended = x.ended
		})
		if ended {
			t.Fatalf("the program ended before %s was killed: %v", what, <-result)
		}
		kill()
		x.update(func() { commits = len(x.committed) })
		t.Logf("%s was dead after %d commits", what, commits)
		if commits >= entries {
			t.Fatalf("%s was killed too late", what)
		}
	}
	killAt(killPrimaryAt, "the primary", func() { ledger.KillPrimary(t) })
	killAt(killProxyAt, "a proxy", proxies[0].Kill)
	x.update(func() { x.dead[0], x.pauseAt = true, 2*entries })
	harness.Check(t, <-result)

	x.update(func() {
		t.Logf("%d of %d answers were lost, %d of them commits; %d requests met a dead proxy; %d got 409; %d commits crossed proxies",
			x.lost, x.answers, x.lostCommits, x.unanswered, x.conflicts, x.crossed)
		if x.lostCommits < entries/20 || x.unanswered == 0 || x.conflicts == 0 || x.crossed < entries/20 {
			t.Error("the run had too few faults, or did not take turns between the proxies")
		}
	})
	expectEachOnce(t, ledger)
}

// expectEachOnce reads the topic with proofs, and past the proxies.
func expectEachOnce(t *testing.T, ledger *harness.Network) {
	var topic struct {
		More    bool
		Entries []struct{ Entry string }
	}
	output := ledger.Run(t, "-o", "json", "--timeout", harness.Patience.String(),
		"topic", "read", "log")
	harness.Check(t, json.Unmarshal(output, &topic))
	if topic.More || len(topic.Entries) != entries {
		t.Errorf("the topic has %d entries (more: %t)", len(topic.Entries), topic.More)
	}
	times := map[string]int{}
	for _, one := range topic.Entries {
		times[one.Entry]++
	}
	for number := range entries {
		if entry := fmt.Sprint("entry ", number); times[entry] != 1 {
			t.Errorf("the topic has %q %d times", entry, times[entry])
		}
	}
}
