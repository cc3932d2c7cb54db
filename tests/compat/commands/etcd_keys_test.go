package commands

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
)

type etcdctl struct{ tool }

type etcdTests struct{ one, two etcdctl }

func newEtcdctl(t *testing.T, address string) etcdctl {
	limit := harness.Patience.String()
	return etcdctl{tool{program: harness.Program(t, "ETCDCTL_BINARY"), address: address, env: []string{
		"ETCDCTL_ENDPOINTS=" + address, "ETCDCTL_DIAL_TIMEOUT=" + limit, "ETCDCTL_COMMAND_TIMEOUT=" + limit,
	}}}
}

type stamps struct {
	Created  int64 `json:"create_revision"`
	Modified int64 `json:"mod_revision"`
	Version  int64
}

type listing struct {
	Header struct{ Revision int64 }
	Kvs    []stamps
	Count  int
	More   bool
}

// list runs `get --prefix`.
func (e etcdctl) list(t *testing.T, prefix string, more ...string) (l listing) {
	t.Helper()
	output := e.run(t, append([]string{"get", "--write-out=json", "--prefix", prefix}, more...)...)
	harness.Check(t, json.Unmarshal([]byte(output), &l))
	return l
}

func (e etcdctl) revision(t *testing.T) int64 {
	t.Helper()
	return e.list(t, "nothing/").Header.Revision
}

// script gives `etcdctl txn` one comparison and two branches, in which semicolons part the operations.
func (e etcdctl) script(comparison, then, otherwise string) tool {
	return e.withInput(strings.ReplaceAll(comparison+"\n\n"+then+"\n\n"+otherwise+"\n\n", "; ", "\n"))
}

func at(revision int64) string { return fmt.Sprint("--rev=", revision) }

func (e etcdTests) keys(t *testing.T) {
	start := e.one.revision(t)
	e.one.prints(t, "OK", "put", "fruit/fig", "green")
	e.two.prints(t, "OK fruit/fig green", "put", "--prev-kv", "fruit/fig", "green")
	e.one.prints(t, "0", "del", "fruit/none")
	e.two.prints(t, "OK", "put", "fruit/plum", "blue")
	same(t, "every put makes a revision, and an empty deletion none", e.one.list(t, "fruit/").Kvs,
		[]stamps{{start + 1, start + 2, 2}, {start + 3, start + 3, 1}})

	page := e.two.list(t, "fruit/", "--limit=1")
	same(t, "keys, count and more of a page", []any{len(page.Kvs), page.Count, page.More}, []any{1, 2, true})
	e.one.prints(t, "fruit/plum blue fruit/fig green", "get", "--prefix", "fruit/", "--sort-by=VALUE", "--order=ASCEND")

	e.one.prints(t, "2", "del", "--prefix", "fruit/")
	e.two.prints(t, "", "get", "--prefix", "fruit/")
	e.two.prints(t, "fruit/fig green", "get", "--prefix", "fruit/", at(start+2))
	e.two.fails(t, "is a future revision", "get", "fruit/fig", at(start+5))
}

func (e etcdTests) txn(t *testing.T) {
	start := e.one.revision(t)
	const absent, exists = `create("till/a") = "0"`, `version("till/a") > "0"`
	e.one.script(absent, "get till/a; put till/a 10; put till/b 20; get till/a", "del till/a").
		prints(t, "SUCCESS OK OK till/a 10", "txn")
	e.two.script(absent, "put till/a 11", "get till/b").prints(t, "FAILURE till/b 20", "txn")
	e.two.script(`value("till/none") != "10"`, "put till/a 12", "get till/a").prints(t, "FAILURE till/a 10", "txn")

	for operation, reason := range map[string]string{
		"del till/a":                    "duplicate key given",
		"put --lease=abc till/b 0":      "requested lease not found",
		"get till/b " + at(start+1_000): "is a future revision",
	} {
		e.one.script(exists, "put till/a 0; "+operation, "get till/a").fails(t, reason, "txn")
	}
	after := e.two.list(t, "till/")
	same(t, "the revision", after.Header.Revision, start+1)
	same(t, "the keys", after.Kvs, []stamps{{start + 1, start + 1, 1}, {start + 1, start + 1, 1}})
}

// json covers what etcdctl cannot say: a nested txn, and a request without a key.
func (e etcdTests) json(t *testing.T) {
	// "anNvbg==" is the key "json". The inner comparison sees the state before the outer put.
	const nested = `{"success": [
		{"request_put": {"key": "anNvbg==", "value": "eWVz"}},
		{"request_txn": {"compare": [{"key": "anNvbg==", "target": "VERSION", "version": "0"}]}}]}`
	var answer struct {
		Responses [2]struct {
			Txn struct{ Succeeded bool } `json:"response_txn"`
		}
	}
	e.one.request(t, http.MethodPost, "/v3/kv/txn", nested, &answer)
	same(t, "the inner comparison", answer.Responses[1].Txn.Succeeded, true)
	e.two.prints(t, "json yes", "get", "json")

	var refusal struct {
		Code    int
		Message string
	}
	status := e.two.request(t, http.MethodPost, "/v3/kv/range", "{}", &refusal).StatusCode
	same(t, "the refusal", fmt.Sprint(status, refusal), "400 {3 etcdserver: key is not provided}")
}

func (e etcdTests) watchAndCompaction(t *testing.T) {
	start := e.one.revision(t)
	e.one.run(t, "put", "news/1", "old")
	watch := e.two.follow(t, "watch", "--prefix", "news/", "--prev-kv", at(start+1))
	watch.Expect(t, "PUT", "news/1", "old")
	e.one.run(t, "put", "newt", "unwatched")
	e.one.run(t, "put", "news/1", "new")
	e.one.run(t, "del", "--prefix", "news/")
	watch.Expect(t, "PUT", "news/1", "old", "news/1", "new", "DELETE", "news/1", "new", "news/1", "")

	e.one.run(t, "compaction", fmt.Sprint(start+3))
	e.two.prints(t, "news/1 new", "get", "news/1", at(start+3))
	e.two.fails(t, "has been compacted", "get", "news/1", at(start+2))
	e.two.fails(t, "has been compacted", "watch", "news/1", at(start+2))
}
