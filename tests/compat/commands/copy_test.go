package commands

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
	"quorate/tests/compat/move"
)

type object = map[string]any

// A store is the address of a proxy. Its methods use etcd's JSON API.
type store string

type agedKey struct {
	Key, Value []byte
	Lease      string
	Created    int64 `json:"create_revision,string"`
}

func (s store) post(path string, request, answer any) error {
	body, _ := json.Marshal(request)
	client := http.Client{Timeout: harness.Patience}
	response, err := client.Post(fmt.Sprintf("http://%s/v3/%s", s, path), "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %v %s", path, err, body)
	}
	return json.Unmarshal(body, answer)
}

// put writes the keys in one txn.
func (s store) put(lease int, value string, keys ...string) error {
	var ops []object
	for _, key := range keys {
		ops = append(ops, object{"request_put": object{"key": []byte(key), "value": []byte(value), "lease": lease}})
	}
	return s.post("kv/txn", object{"success": ops}, &object{})
}

// contents returns all keys by age. Each has the rank of its creation in place of the revision.
func (s store) contents(t *testing.T) []agedKey {
	t.Helper()
	var answer struct{ Kvs []agedKey }
	harness.Check(t, s.post("kv/range", object{"key": []byte{0}, "range_end": []byte{0}}, &answer))
	slices.SortStableFunc(answer.Kvs, func(a, b agedKey) int { return cmp.Compare(a.Created, b.Created) })
	var rank, last int64
	for at, found := range answer.Kvs {
		if found.Created != last {
			rank, last = rank+1, found.Created
		}
		answer.Kvs[at].Created = rank
	}
	return answer.Kvs
}

func TestCopy(t *testing.T) {
	const marker = "the copy is writing"
	// The gRPC message that asks for the TTL of lease 3.
	const leaseQuestion = "\x00\x00\x00\x00\x02\x08\x03"
	source, target := harness.Ledger(t), harness.Ledger(t)
	from, to := source.Proxy(t).Etcd, target.Proxy(t).Etcd
	old, fresh := store(from), store(to)
	for id := 1; id <= 3; id++ {
		harness.Check(t, old.post("lease/grant", object{"ID": id, "TTL": 3600 + id}, &object{}))
	}
	harness.Check(t, old.put(2, "holds", "lock/b"))
	harness.Check(t, old.put(0, marker, "z", "\xff\x00", "\x00"))
	harness.Check(t, old.put(0, strings.Repeat("large", 60_000), "m"))
	harness.Check(t, old.put(1, "waits", "lock/a"))
	harness.Check(t, old.put(0, "", "empty"))
	harness.Check(t, old.put(2, "still holds", "lock/b"))
	want := old.contents(t)

	move.Refused(t, 2, "the source is also the target", "--replace", from, source.Proxy(t).Etcd)
	move.Refused(t, 4, "only delete the target's keys", "--replace", to, from)
	move.Refused(t, 7, "the target does not answer", from, "unix:"+t.TempDir()+"/none")
	unfit := move.Refused(t, 5, "--scope", from, target.Proxy(t, "--scope", "lock/a*").Etcd)
	same(t, "the misfits", []any{len(unfit.Misfits), unfit.Misfits[0].Key}, []any{1, "lock/b"})
	checked := move.Copy(t, "--check", from, to)
	same(t, "the check", []any{checked.Outcome, checked.Keys, checked.Leases, checked.To.Revision}, []any{"fits", 7, 3, int64(1)})
	same(t, "the keys at the target", len(fresh.contents(t)), 0)

	// A client writes to the target while the source is being read.
	early := func() bool { return fresh.put(0, "", "early") == nil }
	move.Refused(t, 4, "the target is not empty", move.Tripwire(t, from, leaseQuestion, early), to)
	same(t, "the keys at the target", len(fresh.contents(t)), 1)
	harness.Check(t, fresh.post("kv/deleterange", object{"key": []byte("early")}, &object{}))

	// The connection breaks once.
	copied := move.Copy(t, from, move.Tripwire(t, to, marker, func() bool { return false }))
	same(t, "the copy", fresh.contents(t), want)
	same(t, "the target's revision", copied.To.Revision, copied.From.Revision+1_000_000+5)
	err := fresh.post("kv/range", object{"key": []byte("z"), "revision": copied.From.Revision}, &object{})
	if err == nil || !strings.Contains(err.Error(), "compacted") {
		t.Fatalf("reading a revision of the source gave: %v", err)
	}
	var lease struct{ GrantedTTL string }
	harness.Check(t, fresh.post("lease/timetolive", object{"ID": 3}, &lease))
	same(t, "the TTL of a lease without keys", lease.GrantedTTL, "3603")
	move.Refused(t, 4, "the target is not empty", from, to)

	write := func() bool { return old.put(0, "late", "empty") == nil }
	move.Refused(t, 4, `has written the key \"empty\"`, "--replace", from, move.Tripwire(t, to, marker, write))

	harness.Check(t, fresh.put(0, "", "only at the target"))
	// Two leases end at the source. One also ends at the target, before its key arrives.
	revoke := func(at store, id int) bool { return at.post("lease/revoke", object{"ID": id}, &object{}) == nil }
	end := func() bool { return revoke(old, 1) && revoke(old, 3) && revoke(fresh, 1) }
	copied = move.Copy(t, "--replace", from, move.Tripwire(t, to, marker, end))
	same(t, "keys, leases and ended leases", []int{copied.Keys, copied.Leases, copied.EndedLeases}, []int{6, 1, 2})
	same(t, "the copy after leases have ended", fresh.contents(t), old.contents(t))
	var left struct{ Leases []struct{ ID string } }
	harness.Check(t, fresh.post("lease/leases", object{}, &left))
	same(t, "the leases at the target", left.Leases, []struct{ ID string }{{"2"}})

	// The target was past the source already, as a reopened ledger is, so it was only compacted.
	err = fresh.post("kv/range", object{"key": []byte("z"), "revision": copied.From.Revision + 1_000_000}, &object{})
	if err == nil || !strings.Contains(err.Error(), "compacted") {
		t.Fatalf("reading a revision from before the last copy gave: %v", err)
	}
	harness.Check(t, old.put(2, "", "/quorate/consul/held"))
	move.Refused(t, 5, "a session of Consul holds it", "--replace", from, to)
}
