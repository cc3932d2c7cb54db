package scale

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate/tests/compat/harness"
)

const (
	watchers = 10_000
	leases   = 1_000
	// Each lease has a group of keys: the one that it holds, and one that the writers change.
	groups  = leases
	clients = 20
	writers = 32
	ttl     = 10 * time.Second
	// The load lasts this many TTLs.
	ttls = 4
)

// change is what the test compares of an event.
type change struct {
	revision int64
	key      string
	value    string
	deleted  bool
}

func prefix(group int) string  { return fmt.Sprintf("/scale/%04d/", group) }
func heldKey(group int) string { return prefix(group) + "held" }
func dataKey(group int) string { return prefix(group) + "data" }

// watcher collects the events of a watch on the groups `first` to `last`, until their leases have ended.
type watcher struct {
	first, last int
	seen        []change
	deletedAt   map[string]time.Time
}

func (w *watcher) collect(responses clientv3.WatchChan) error {
	left := w.last - w.first + 1
	for response := range responses {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			key, deleted := string(event.Kv.Key), event.Type == clientv3.EventTypeDelete
			w.seen = append(w.seen, change{event.Kv.ModRevision, key, string(event.Kv.Value), deleted})
			if deleted {
				w.deletedAt[key] = time.Now()
				left--
			}
		}
		if left == 0 {
			return nil
		}
	}
	return fmt.Errorf("the watch ended after %d events, with %d deletions to come", len(w.seen), left)
}

// The leases are kept alive while writers change watched keys, and are then left to expire. Every watcher
// must see exactly the answered writes in its range, and then each lease's end, after the last promised TTL.
func TestNoLeaseEndsEarlyAndNoEventIsLost(t *testing.T) {
	ctx, ledger := begin(t, 10*time.Minute)
	proxies := []string{ledger.Proxy(t).Etcd, ledger.Proxy(t).Etcd}
	connections := make([]*clientv3.Client, clients)
	for number := range connections {
		connections[number] = connect(t, proxies[number%len(proxies)])
	}

	// Most watchers follow one group, and half of a group's use each proxy. One for each proxy follows all.
	all, failures := make([]*watcher, watchers), make(chan error, watchers)
	inParallel(t, clients, watchers, func(number int) error {
		group := number % groups
		w, key := &watcher{first: group, last: group, deletedAt: map[string]time.Time{}}, prefix(group)
		if number < len(proxies) {
			w.first, w.last, key = 0, groups-1, "/scale/"
		}
		client := connections[(number+number/groups)%clients]
		responses := client.Watch(ctx, key, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		if response := <-responses; !response.Created || response.Err() != nil {
			return fmt.Errorf("watch %d was not created: %v", number, response.Err())
		}
		all[number] = w
		go func() { failures <- w.collect(responses) }()
		return nil
	})

	var lock sync.Mutex
	written := make([][]change, groups)
	put := func(client *clientv3.Client, group int, key, value string, options ...clientv3.OpOption) error {
		response, err := client.Put(ctx, key, value, options...)
		if err != nil {
			return fmt.Errorf("put %s: %w", key, err)
		}
		lock.Lock()
		defer lock.Unlock()
		written[group] = append(written[group], change{response.Header.Revision, key, value, false})
		return nil
	}

	holding, release := context.WithCancel(ctx)
	var holders sync.WaitGroup
	defer holders.Wait()
	defer release()
	promised, renewals := make([]time.Time, leases), make([]int, leases)
	inParallel(t, 100, leases, func(group int) error {
		client := connections[group%clients]
		lease, err := client.Grant(ctx, int64(ttl/time.Second))
		if err != nil {
			return err
		}
		answers, err := client.KeepAlive(holding, lease.ID)
		if err != nil {
			return err
		}
		holders.Go(func() {
			for answer := range answers {
				promised[group] = time.Now().Add(time.Duration(answer.TTL) * time.Second)
				renewals[group]++
			}
			if holding.Err() == nil {
				t.Errorf("lease %d ended while it was kept alive, after %d renewals", group, renewals[group])
			}
		})
		return put(client, group, heldKey(group), "holder", clientv3.WithLease(lease.ID))
	})

	end := time.Now().Add(ttls * ttl)
	inParallel(t, writers, writers, func(writer int) error {
		for number := writer; time.Now().Before(end); number += writers {
			group := number % groups
			if err := put(connections[writer%clients], group, dataKey(group), fmt.Sprint(number)); err != nil {
				return err
			}
		}
		return nil
	})
	release()
	holders.Wait()
	for range watchers {
		harness.Check(t, <-failures)
	}

	events, writes, margin := 0, 0, time.Hour
	for number, w := range all {
		want := slices.Concat(written[w.first : w.last+1]...)
		slices.SortFunc(want, func(a, b change) int { return int(a.revision - b.revision) })
		if len(w.seen) != len(want)+w.last-w.first+1 || !slices.Equal(w.seen[:len(want)], want) {
			t.Fatalf("watcher %d saw %d events, which are not the %d writes and then the leases' ends",
				number, len(w.seen), len(want))
		}
		for group := w.first; group <= w.last; group++ {
			late := w.deletedAt[heldKey(group)].Sub(promised[group])
			if late < 0 {
				t.Fatalf("lease %d ended %v before its last renewal said", group, -late)
			}
			margin = min(margin, late)
		}
		events, writes = events+len(w.seen), max(writes, len(want))
	}
	if least := slices.Min(renewals); least < ttls || writes < 2*groups {
		t.Fatalf("too little happened: %d writes, and a lease with %d renewals", writes, least)
	}
	t.Logf("%d writes; %d events; at least %d renewals of each lease; the first ended %v after its TTL",
		writes, events, slices.Min(renewals), margin.Round(time.Millisecond))
}
