package faults

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate/tests/compat/harness"
)

const (
	// requestLimit is the longest that one liar may delay a request.
	requestLimit = 3 * time.Second
	leaseTTL     = 10
	// renewals, 3 s apart, take longer than a lease lasts without them.
	renewals = 5
)

func TestALyingGateway(t *testing.T) {
	for _, c := range []struct {
		name            string
		request, answer lie
		// lies must each be served at least once.
		lies []string
		// isOld makes the ledger so old that the proxies start from a downloaded state.
		isOld bool
	}{
		{name: "forges blocks", answer: (*liar).forgeBlocks,
			lies: []string{"changed transaction", "omitted transaction", "omitted block"}},
		{name: "forges state", answer: (*liar).forgeState, isOld: true,
			lies: []string{"forged list of parts", "forged part", "forged head"}},
		{name: "inflates marks", request: (*liar).withholdProofs, answer: (*liar).inflateMarks,
			lies: []string{"inflated mark", "silence in ProveState"}},
		{name: "stays silent", request: (*liar).staySilent, answer: (*liar).staySilent,
			lies: []string{"silence in Subscribe", "silence in SubmitStream", "silence in GetMark", "silence in ProveState"}},
		{name: "drips blocks", answer: (*liar).dripBlocks, lies: []string{"delayed block"}},
		{name: "refuses falsely", request: (*liar).refuse, answer: (*liar).hideReceipts, lies: []string{"false refusal"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			ledger := harness.Ledger(t)
			hasOldKeys := func(proxy) {}
			if c.isOld {
				hasOldKeys = age(t, ledger)
			}
			proxies, liars := behindLiars(t, ledger, c.request, c.answer)
			for _, proxy := range proxies {
				hasOldKeys(proxy)
			}
			h := record(t, proxies)
			for _, liar := range liars {
				liar.armed.Store(true)
			}
			stop := h.work(t, 6, 250*time.Millisecond)
			var holders sync.WaitGroup
			for i, proxy := range proxies {
				holders.Go(func() { holdLease(t, h, proxy, fmt.Sprint("holder/", i)) })
			}
			holders.Wait()
			stop()

			served := map[string]int{}
			for _, liar := range liars {
				for kind, count := range liar.served() {
					served[kind] += count
				}
			}
			t.Logf("lies: %v", served)
			for _, kind := range c.lies {
				if served[kind] == 0 {
					t.Errorf("the lie %q was never served", kind)
				}
			}
			if len(h.failures) > 0 {
				t.Errorf("%d requests failed, the first with: %v", len(h.failures), h.failures[0])
			}
			if h.slowest > requestLimit {
				t.Errorf("a request took %v, which is more than %v", h.slowest, requestLimit)
			}
			h.verify(t)
		})
	}
}

// holdLease puts a key with a lease, keeps renewing the lease, and revokes it in the end.
func holdLease(t *testing.T, h *history, through proxy, key string) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var lease *clientv3.LeaseGrantResponse
	succeeds := func(what string, request func() error) bool {
		begun := time.Now()
		err := request()
		if h.note(begun, err); err != nil {
			t.Errorf("the lease of %s could not be %s: %v", key, what, err)
		}
		return err == nil
	}
	grant := func() (err error) { lease, err = through.Grant(ctx, leaseTTL); return }
	attach := func() (err error) { _, err = through.Put(ctx, key, "", clientv3.WithLease(lease.ID)); return }
	renew := func() (err error) { _, err = through.KeepAliveOnce(ctx, lease.ID); return }
	revoke := func() (err error) { _, err = through.Revoke(ctx, lease.ID); return }
	ticks := time.Tick(3 * time.Second)
	if !succeeds("granted", grant) || !succeeds("attached", attach) {
		return
	}
	for range renewals {
		if <-ticks; !succeeds("renewed", renew) {
			return
		}
	}
	succeeds("revoked", revoke)
}

// age makes more blocks than a window holds, and a state of many parts. The returned function checks
// that a proxy has downloaded a state, and has all those keys.
func age(t *testing.T, ledger *harness.Network) func(proxy) {
	filler, window := startProxy(t, ledger, nil), parameter(t, ledger, "window")
	value := func(key string) string { return strings.Repeat(key, 800) }
	keys := window + 8
	for i := range keys {
		key := fmt.Sprint("old/", i)
		_, err := filler.Put(harness.Within(t, patience), key, value(key))
		harness.Check(t, err)
	}
	filler.process.Stop()
	return func(p proxy) {
		if p.metric(t, "downloads_total") != 1 {
			t.Fatal("the proxy did not start from a downloaded state")
		}
		old, err := p.Get(harness.Within(t, patience), "old/", clientv3.WithPrefix())
		harness.Check(t, err)
		if len(old.Kvs) != keys {
			t.Fatalf("the proxy has %d of %d old keys", len(old.Kvs), keys)
		}
		for _, entry := range old.Kvs {
			if string(entry.Value) != value(string(entry.Key)) {
				t.Fatalf("the proxy has a forged value of %s", entry.Key)
			}
		}
	}
}
