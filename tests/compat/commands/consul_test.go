package commands

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

type consul struct{ tool }

type consulTests struct{ one, two consul }

func newConsul(t *testing.T, address string) consul {
	env := []string{"CONSUL_HTTP_ADDR=" + address, "CHECKPOINT_DISABLE=1"}
	return consul{tool{program: harness.Program(t, "CONSUL_BINARY"), address: address, env: env}}
}

type entry struct {
	Key, Session                  string
	Value                         []byte
	Flags, LockIndex, ModifyIndex uint64
}

func (c consul) entry(t *testing.T, key string) entry {
	t.Helper()
	var entries [1]entry
	c.request(t, http.MethodGet, "/v1/kv/"+key, "", &entries)
	return entries[0]
}

// probe returns the status and the index of a query.
func (c consul) probe(t *testing.T, query string) (status int, index uint64) {
	t.Helper()
	response := c.request(t, http.MethodGet, "/v1/kv/"+query, "", nil)
	index, err := strconv.ParseUint(response.Header.Get("X-Consul-Index"), 10, 64)
	harness.Check(t, err)
	return response.StatusCode, index
}

func (c consul) put(t *testing.T, query string) (done bool) {
	t.Helper()
	c.request(t, http.MethodPut, "/v1/kv/"+query, "", &done)
	return done
}

func (c consul) session(t *testing.T, settings string) string {
	t.Helper()
	var created struct{ ID string }
	c.request(t, http.MethodPut, "/v1/session/create", settings, &created)
	return created.ID
}

func (c consulTests) keys(t *testing.T) {
	c.two.fails(t, "No key exists", "kv", "get", "shop/name")
	c.one.run(t, "kv", "put", "-flags=42", "shop/name", "corner")
	first := c.two.entry(t, "shop/name")
	same(t, "flags and value", fmt.Sprint(first.Flags, " ", string(first.Value)), "42 corner")
	c.two.run(t, "kv", "put", "-flags=42", "shop/name", "corner")
	same(t, "the entry after an equal write", c.one.entry(t, "shop/name"), first)

	index := fmt.Sprint("-modify-index=", first.ModifyIndex)
	c.one.run(t, "kv", "put", "-cas", index, "shop/name", "market")
	c.two.fails(t, "CAS failed", "kv", "put", "-cas", index, "shop/name", "stall")
	c.two.fails(t, "CAS failed", "kv", "delete", "-cas", index, "shop/name")
	same(t, "two creations", [2]bool{c.one.put(t, "shop/shelf/1?cas=0"), c.two.put(t, "shop/shelf/1?cas=0")}, [2]bool{true, false})
	same(t, "an empty value", c.one.entry(t, "shop/shelf/1").Value, []byte(nil))
	c.two.prints(t, "shop/name shop/shelf/", "kv", "get", "-keys", "shop/")

	exported := c.one.run(t, "kv", "export", "shop/")
	c.two.run(t, "kv", "delete", "-recurse", "shop/")
	c.one.prints(t, "", "kv", "get", "-recurse", "shop/")
	c.one.withInput(exported).run(t, "kv", "import", "-")
	c.two.prints(t, "shop/name:market shop/shelf/1:", "kv", "get", "-recurse", "shop/")
}

func (c consulTests) watch(t *testing.T) {
	status, index := c.two.probe(t, "menu/soup")
	same(t, "an absent key has an index", []any{status, index > 0}, []any{http.StatusNotFound, true})
	c.one.run(t, "kv", "put", "menu/soup", "leek")
	watch := c.two.follow(t, "watch", "-type=keyprefix", "-prefix=menu/", "cat")
	next := func() (keys []string) {
		var entries []entry
		harness.Check(t, json.Unmarshal([]byte(watch.Line(t)), &entries))
		for _, e := range entries {
			keys = append(keys, e.Key)
		}
		return keys
	}
	same(t, "at the start", next(), []string{"menu/soup"})
	c.one.run(t, "kv", "put", "menu/tart", "pear")
	same(t, "after a put", next(), []string{"menu/soup", "menu/tart"})
	_, before := c.two.probe(t, "menu/?recurse")
	c.one.run(t, "kv", "delete", "menu/soup")
	same(t, "after a deletion", next(), []string{"menu/tart"})
	_, after := c.two.probe(t, "menu/?recurse")
	same(t, "a deletion raises the index", after > before, true)

	c.one.run(t, "kv", "put", "menus", "elsewhere")
	asked := time.Now()
	_, index = c.two.probe(t, fmt.Sprintf("menu/?recurse&index=%d&wait=1s", after))
	same(t, "a query sleeps through other writes", []any{index, time.Since(asked) >= time.Second}, []any{after, true})
}

func (c consulTests) sessions(t *testing.T) {
	const delay = 3 * time.Second
	owner := c.one.session(t, fmt.Sprintf(`{"TTL": "10m", "LockDelay": %q}`, delay))
	// Patroni writes its settings like this.
	rival := c.two.session(t, `{"ttl": "600.0s", "behavior": "delete", "lockdelay": "0.001s", "checks": []}`)
	c.one.run(t, "kv", "put", "-acquire", "-session", owner, "door", "a")
	c.two.fails(t, "Did not acquire", "kv", "put", "-acquire", "-session", rival, "door", "b")
	c.two.fails(t, "Did not release", "kv", "put", "-release", "-session", rival, "door", "b")
	c.two.run(t, "kv", "put", "-release", "-session", owner, "door", "a")
	for range 2 {
		same(t, "the owner acquires", c.one.put(t, "door?acquire="+owner), true)
	}
	same(t, "the number of times that the key was taken", c.two.entry(t, "door").LockIndex, uint64(2))
	c.two.run(t, "kv", "put", "door", "c")
	held := c.one.entry(t, "door")
	same(t, "the holder after a plain write", held.Session, owner)

	destroyed := time.Now()
	c.one.request(t, http.MethodPut, "/v1/session/destroy/"+owner, "", nil)
	freed := c.two.entry(t, "door")
	same(t, "holder, value and a new index after the end",
		[]any{freed.Session, string(freed.Value), freed.ModifyIndex > held.ModifyIndex}, []any{"", "c", true})
	harness.Await(t, "the end of the lock delay", func() bool { return c.two.put(t, "door?acquire="+rival) })
	same(t, "the lock delay was kept", time.Since(destroyed) >= delay, true)

	c.two.request(t, http.MethodPut, "/v1/session/destroy/"+rival, "", nil)
	c.one.fails(t, "No key exists", "kv", "get", "door")
	same(t, "a late renewal", c.one.request(t, http.MethodPut, "/v1/session/renew/"+rival, "", nil).StatusCode, http.StatusNotFound)
}

func (c consulTests) sessionExpires(t *testing.T) {
	created := time.Now()
	id := c.one.session(t, fmt.Sprintf(`{"TTL": %q, "Behavior": "delete"}`, ttl))
	same(t, "the session acquires", c.one.put(t, "candle?acquire="+id), true)
	status, _ := c.two.probe(t, fmt.Sprintf("candle?index=%d&wait=%v", c.two.entry(t, "candle").ModifyIndex, 4*ttl))
	if lasted := time.Since(created); status != http.StatusNotFound || lasted < 2*ttl {
		t.Fatalf("a session lasts twice its TTL of %v, but its key had status %d after %v", ttl, status, lasted)
	}
}

func (c consulTests) holdersNeverOverlap(t *testing.T) {
	takeTurns(t, [2]tool{c.one.tool, c.two.tool}, "lock", "-child-exit-code", "turns")
}

func (c consulTests) semaphore(t *testing.T) {
	// The child ends when consul does, however that ends.
	lock := []string{"lock", "-n=2", "seats", "echo seated; while kill -0 $PPID; do sleep 1; done"}
	first, second := c.one.follow(t, lock...), c.two.follow(t, lock...)
	first.Expect(t, "seated")
	second.Expect(t, "seated")
	third := c.two.follow(t, lock...)
	harness.Await(t, "three contenders and the semaphore's own key", func() bool {
		var keys []string
		c.one.request(t, http.MethodGet, "/v1/kv/seats/?keys", "", &keys)
		return len(keys) == 4
	})
	third.StaysSilent(t, time.Second)
	first.Stop()
	third.Expect(t, "seated")
}
