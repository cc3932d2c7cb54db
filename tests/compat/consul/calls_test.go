package consul

import (
	"errors"
	"math"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"quorate/tests/compat/harness"
)

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// verdict returns a function that gives the answer to a conditional write.
func verdict(done bool, _ *api.WriteMeta, err error) func(*testing.T) bool {
	return must(done, err)
}

func keys(t *testing.T, clients [2]*api.Client) {
	writer, reader := clients[0].KV(), clients[1].KV()
	pair := &api.KVPair{Key: "keys/a b/ü?%", Flags: math.MaxUint64, Value: []byte{0, 255}}
	same(t, "the first cas=0", verdict(writer.CAS(pair, nil))(t), true)
	same(t, "the second cas=0", verdict(reader.CAS(pair, nil))(t), false)
	read, meta, err := reader.Get(pair.Key, nil)
	harness.Check(t, err)
	pair.CreateIndex, pair.ModifyIndex = meta.LastIndex, meta.LastIndex
	same(t, "the entry", read, pair)

	must(writer.Put(&api.KVPair{Key: "keys/b"}, nil))(t)
	names, meta, err := reader.Keys("keys/", "/", nil)
	harness.Check(t, err)
	same(t, "the names", names, []string{"keys/a b/", "keys/b"})

	deleted := make(chan error, 1)
	go func() {
		_, _, err := writer.DeleteCAS(pair, nil)
		deleted <- err
	}()
	left, after, err := reader.List("keys/", &api.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: patience})
	harness.Check(t, errors.Join(err, <-deleted))
	if len(left) != 1 || after.LastIndex <= meta.LastIndex || after.RequestTime >= patience {
		t.Fatalf("a deletion did not wake the query: %d entries, %+v", len(left), after)
	}

	must(writer.DeleteTree("keys/", nil))(t)
	left, _, err = reader.List("keys/", nil)
	harness.Check(t, err)
	same(t, "entries after DeleteTree", len(left), 0)
}

func sessions(t *testing.T, clients [2]*api.Client) {
	id := session(t, clients[0], api.SessionEntry{Name: "mine", LockDelay: time.Second})
	other := clients[1].Session()
	info, _, err := other.Info(id, nil)
	harness.Check(t, err)
	if info == nil {
		t.Fatal("the other proxy does not know the session")
	}
	same(t, "the session", *info, api.SessionEntry{
		ID: id, Name: "mine", Node: must(clients[0].Agent().NodeName())(t), TTL: "10s", LockDelay: time.Second,
		Behavior: api.SessionBehaviorRelease, NodeChecks: []string{"serfHealth"}, CreateIndex: info.CreateIndex,
	})
	renewed, _, err := other.Renew(id, nil)
	harness.Check(t, err)
	same(t, "the renewed session", renewed, info)

	must(other.Destroy(id, nil))(t)
	renewed, _, err = clients[0].Session().Renew(id, nil)
	harness.Check(t, err)
	same(t, "a renewal after the end", renewed, (*api.SessionEntry)(nil))
	if _, _, err = clients[0].KV().Acquire(&api.KVPair{Key: "ended", Session: id}, nil); err == nil {
		t.Error("a session that has ended acquired a key")
	}
}

func lockDelayCoversBothProxies(t *testing.T, clients [2]*api.Client) {
	for _, behavior := range []string{api.SessionBehaviorRelease, api.SessionBehaviorDelete} {
		key := "delay/" + behavior
		first := &api.KVPair{Key: key, Session: session(t, clients[0], api.SessionEntry{Behavior: behavior, LockDelay: time.Minute})}
		second := &api.KVPair{Key: key, Session: session(t, clients[1], api.SessionEntry{})}
		same(t, "acquire", verdict(clients[0].KV().Acquire(first, nil))(t), true)
		same(t, "release", verdict(clients[0].KV().Release(first, nil))(t), true)
		same(t, "acquire after a release", verdict(clients[1].KV().Acquire(first, nil))(t), true)
		must(clients[0].Session().Destroy(first.Session, nil))(t)
		for _, client := range clients {
			same(t, "acquire during the delay", verdict(client.KV().Acquire(second, nil))(t), false)
		}
	}
}

func refusalsAreErrors(t *testing.T, clients [2]*api.Client) {
	refused := func(err error, code int, text string) {
		t.Helper()
		var status api.StatusError
		if !errors.As(err, &status) || status.Code != code || !strings.Contains(status.Body, text) {
			t.Errorf("got %v, want status %d with %q", err, code, text)
		}
	}
	_, _, err := clients[0].Catalog().Nodes(nil)
	refused(err, http.StatusNotImplemented, "the catalog")
	_, _, err = clients[0].Session().Create(&api.SessionEntry{NodeChecks: []string{"disk"}}, nil)
	refused(err, http.StatusNotImplemented, "other checks")
	_, _, _, err = clients[0].Txn().Txn(api.TxnOps{{Node: &api.NodeTxnOp{Verb: api.NodeGet}}}, nil)
	if err == nil || !strings.Contains(err.Error(), "transactions on nodes") {
		t.Errorf("a transaction on a node got: %v", err)
	}
}
