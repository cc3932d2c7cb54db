package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"quorate/tests/compat/harness"
)

func TestOutage(t *testing.T) {
	// A write times out after 7 s, and its bundle is valid for 10 s.
	t.Run("ends while bundles are valid", func(t *testing.T) { outage(t, "pause", "resume", 1) })
	t.Run("outlasts bundles", func(t *testing.T) { outage(t, "kill", "start", 2) })
}

// writers put keys, each of them once.
type writers struct {
	sync.Mutex
	// results has the result of each finished write.
	results map[string]error
	// timeouts counts the timeouts of the first writer.
	timeouts atomic.Int32
}

func (w *writers) start(t *testing.T, proxies []proxy, count int) (stop func()) {
	running, cancel := context.WithCancel(context.Background())
	ctx := harness.Within(t, 5*patience)
	var done sync.WaitGroup
	for writer := range count {
		done.Go(func() {
			for step, ticks := 0, time.Tick(100*time.Millisecond); running.Err() == nil; step++ {
				key := fmt.Sprint("once/", writer, "/", step)
				_, err := proxies[writer%len(proxies)].Put(ctx, key, "")
				w.Lock()
				w.results[key] = err
				w.Unlock()
				if errors.Is(err, rpctypes.ErrTimeout) && writer == 0 {
					w.timeouts.Add(1)
				}
				<-ticks
			}
		})
	}
	stop = func() { cancel(); done.Wait() }
	t.Cleanup(stop)
	return stop
}

func (w *writers) acknowledged() (count int) {
	w.Lock()
	defer w.Unlock()
	for _, err := range w.results {
		if err == nil {
			count++
		}
	}
	return count
}

func (w *writers) progress(t *testing.T) {
	t.Helper()
	goal := w.acknowledged() + 50
	eventually(t, "writes succeed", func() bool { return w.acknowledged() >= goal })
}

// verify checks that each acknowledged write has happened once, and each other one at most once.
func (w *writers) verify(t *testing.T, through proxy) {
	stored, err := through.Get(harness.Within(t, patience), "once/", clientv3.WithPrefix())
	harness.Check(t, err)
	versions, unknown, late := map[string]int64{}, 0, 0
	for _, entry := range stored.Kvs {
		versions[string(entry.Key)] = entry.Version
	}
	for key, err := range w.results {
		switch version := versions[key]; {
		case version > 1 || version == 0 && err == nil:
			t.Errorf("%s was written %d times; its answer was: %v", key, version, err)
		case errors.Is(err, rpctypes.ErrTimeout):
			unknown, late = unknown+1, late+int(version)
		case err != nil:
			t.Errorf("the write of %s got another error than etcd's timeout: %v", key, err)
		}
	}
	t.Logf("of %d writes, %d timed out, and %d of those took effect", len(w.results), unknown, late)
}

// outage takes two of four replicas away, until a writer has had `timeouts` timeouts in a row.
func outage(t *testing.T, takeAway, bringBack string, timeouts int32) {
	ledger, ctx := harness.Ledger(t), harness.Within(t, 5*patience)
	proxies := []proxy{startProxy(t, ledger, nil), startProxy(t, ledger, nil)}
	p := proxies[0]
	health := func(status int) func() bool {
		return func() bool {
			return fetch(p.process.Etcd, "/health").status == status && fetch(proxies[1].process.Consul, "/health").status == status
		}
	}
	w := &writers{results: map[string]error{}}
	stop := w.start(t, proxies, 6)
	w.progress(t)

	const sessionTTL = 5
	session, err := concurrency.NewSession(p.Client, concurrency.WithTTL(sessionTTL))
	harness.Check(t, err)
	harness.Check(t, concurrency.NewMutex(session, "lock").Lock(ctx))
	long, err := p.Grant(ctx, 600)
	harness.Check(t, err)
	_, err = p.Put(ctx, "long", "", clientv3.WithLease(long.ID))
	harness.Check(t, err)
	needsLeader := p.Watch(clientv3.WithRequireLeader(ctx), "after", clientv3.WithCreatedNotify())
	patient := p.Watch(ctx, "after", clientv3.WithCreatedNotify())
	receive(t, "the first watch", needsLeader)
	receive(t, "the second watch", patient)
	blocking := make(chan page, 1)
	go func() { blocking <- fetch(p.process.Consul, "/v1/kv/key?index=1000000&wait=5m") }()
	eventually(t, "the proxies are healthy", health(http.StatusOK))
	select {
	case <-session.Done():
		t.Fatal("the session has ended before the outage")
	case response := <-needsLeader:
		t.Fatalf("the watch has ended before the outage: %v", response.Err())
	case answer := <-blocking:
		t.Fatalf("the blocking query has ended before the outage: %+v", answer)
	default:
	}

	// The primary stays, so the writes wait in its proposals and in its pool.
	replicas := []string{"2", "3"}
	for _, replica := range replicas {
		ledger.Run(t, "testnet", takeAway, replica)
	}
	lost, before := time.Now(), w.timeouts.Load()
	told := func(who string, limit time.Duration) {
		took := time.Since(lost)
		if t.Logf("%s knew after %v", who, took); took > limit {
			t.Errorf("%s should have known within %v", who, limit)
		}
	}
	// The proxy notices after 3 s. Go's client looks at its leases once a second.
	const slack = 3 * time.Second
	if response := receive(t, "the end of the watch", needsLeader); !errors.Is(response.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("the watch with hasleader ended with: %v", response.Err())
	}
	if answer := receive(t, "the blocking query", blocking); answer.status != http.StatusInternalServerError ||
		!strings.Contains(answer.body, "No cluster leader") {
		t.Errorf("the blocking query got %+v", answer)
	}
	eventually(t, "/health fails", health(http.StatusServiceUnavailable))
	told("the watch, the blocking query and /health", 3*time.Second+slack)
	receive(t, "the end of the session", session.Done())
	told("the lock's holder", (sessionTTL+1)*time.Second+slack)
	if _, err := p.Get(ctx, "long", clientv3.WithSerializable()); err != nil {
		t.Errorf("a serializable read needs no quorum, but got: %v", err)
	}
	eventually(t, "writes time out", func() bool { return w.timeouts.Load() >= before+timeouts })

	for _, replica := range replicas {
		ledger.Run(t, "testnet", bringBack, replica)
	}
	back := time.Now()
	eventually(t, "the proxies are healthy again", health(http.StatusOK))
	w.progress(t)
	t.Logf("the outage took %v, and 50 writes after it %v", back.Sub(lost), time.Since(back))
	_, err = proxies[1].Put(ctx, "after", "")
	harness.Check(t, err)
	if response := receive(t, "an event", patient); len(response.Events) != 1 {
		t.Errorf("the watch without hasleader did not survive: %v", response.Err())
	}
	if p.version(t, "long") != 1 {
		t.Error("the outage has ended a lease of 10 minutes")
	}
	successor, err := concurrency.NewSession(proxies[1].Client)
	harness.Check(t, err)
	harness.Check(t, concurrency.NewMutex(successor, "lock").Lock(harness.Within(t, patience)))
	stop()
	for _, proxy := range proxies {
		w.verify(t, proxy)
	}
}
