// Package consul runs Consul's own Go client against two proxies of one ledger.
package consul

import (
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"quorate/tests/compat/harness"
)

const (
	// The shortest TTL that Consul accepts. A session lasts twice as long.
	ttl      = 10 * time.Second
	patience = 90 * time.Second
)

// must takes the results of a call. Given the test, it fails on an error or returns the value.
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		harness.Check(t, err)
		return value
	}
}

func connect(t *testing.T, address string) *api.Client {
	t.Helper()
	return must(api.NewClient(&api.Config{Address: "http://" + address}))(t)
}

// deadline returns a channel that closes when a wait has lasted too long.
func deadline(t *testing.T) <-chan struct{} {
	over := make(chan struct{})
	timer := time.AfterFunc(patience, func() { close(over) })
	t.Cleanup(func() { timer.Stop() })
	return over
}

// hold calls Lock or Acquire. The channel that it returns closes when the holder is told of its loss.
func hold(t *testing.T, acquire func(<-chan struct{}) (<-chan struct{}, error)) <-chan struct{} {
	t.Helper()
	lost := must(acquire(deadline(t)))(t)
	if lost == nil {
		t.Fatalf("not acquired within %v", patience)
	}
	return lost
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}

func awaitLoss(t *testing.T, lost <-chan struct{}) {
	t.Helper()
	select {
	case <-lost:
	case <-deadline(t):
		t.Fatal("the old holder was never told")
	}
}

// session creates a session that nobody renews.
func session(t *testing.T, client *api.Client, entry api.SessionEntry) string {
	t.Helper()
	entry.TTL = ttl.String()
	id, _, err := client.Session().Create(&entry, nil)
	harness.Check(t, err)
	return id
}

// contend runs count contenders at once, on alternating proxies.
func contend(t *testing.T, clients [2]*api.Client, count int, run func(*testing.T, *api.Client)) {
	var group sync.WaitGroup
	for i := range count {
		group.Go(func() { t.Run("contender", func(t *testing.T) { run(t, clients[i%2]) }) })
	}
	group.Wait()
}

func counter(t *testing.T, client *api.Client, key string) int {
	t.Helper()
	pair, _, err := client.KV().Get(key, nil)
	harness.Check(t, err)
	if pair == nil {
		return 0
	}
	return must(strconv.Atoi(string(pair.Value)))(t)
}

// With COMPAT_CONTROL=1 both clients talk to one real Consul, which tests the tests.
func TestConsul(t *testing.T) {
	tests := map[string]func(*testing.T, [2]*api.Client){
		"LockHoldersNeverOverlap":         lockHoldersNeverOverlap,
		"SilentLockHolderIsReplaced":      silentLockHolderIsReplaced,
		"RenewingLockHolderStays":         renewingLockHolderStays,
		"SemaphoreKeepsItsLimit":          semaphoreKeepsItsLimit,
		"SilentSemaphoreHolderIsReplaced": silentSemaphoreHolderIsReplaced,
		"Keys":                            keys,
		"Sessions":                        sessions,
		"LockDelayCoversBothProxies":      lockDelayCoversBothProxies,
	}
	var clients [2]*api.Client
	if os.Getenv("COMPAT_CONTROL") == "1" {
		address := realConsul(t)
		clients = [2]*api.Client{connect(t, address), connect(t, address)}
	} else {
		ledger := harness.Ledger(t)
		clients = [2]*api.Client{connect(t, ledger.Proxy(t).Consul), connect(t, ledger.Proxy(t).Consul)}
		tests["RefusalsAreErrors"] = refusalsAreErrors
		tests["HolderWithKilledProxyIsReplaced"] = func(t *testing.T, clients [2]*api.Client) {
			holderWithKilledProxyIsReplaced(t, ledger.Proxy(t), clients[1])
		}
	}
	// Most of these wait for sessions to end, so they run at once whatever the number of cores.
	var group sync.WaitGroup
	for name, test := range tests {
		group.Go(func() { t.Run(name, func(t *testing.T) { test(t, clients) }) })
	}
	group.Wait()
}

func lockHoldersNeverOverlap(t *testing.T, clients [2]*api.Client) {
	const contenders, rounds = 4, 5
	var holders atomic.Int32
	contend(t, clients, contenders, func(t *testing.T, client *api.Client) {
		for range rounds {
			lock := must(client.LockKey("turns/lock"))(t)
			lost := hold(t, lock.Lock)
			if n := holders.Add(1); n != 1 {
				t.Errorf("%d hold the lock", n)
			}
			next := strconv.Itoa(counter(t, client, "turns/count") + 1)
			must(client.KV().Put(&api.KVPair{Key: "turns/count", Value: []byte(next)}, nil))(t)
			if isClosed(lost) {
				t.Error("a connected holder lost the lock")
			}
			holders.Add(-1)
			harness.Check(t, lock.Unlock())
		}
	})
	if n := counter(t, clients[0], "turns/count"); n != contenders*rounds {
		t.Errorf("the holders counted to %d, not %d", n, contenders*rounds)
	}
	harness.Check(t, must(clients[1].LockKey("turns/lock"))(t).Destroy())
}

func silentLockHolderIsReplaced(t *testing.T, clients [2]*api.Client) {
	const delay = 2 * time.Second
	begun := time.Now()
	id := session(t, clients[0], api.SessionEntry{LockDelay: delay})
	lost := hold(t, must(clients[0].LockOpts(&api.LockOptions{Key: "silent", Session: id}))(t).Lock)

	next := must(clients[1].LockKey("silent"))(t)
	hold(t, next.Lock)
	if waited := time.Since(begun); waited < 2*ttl+delay {
		t.Errorf("replaced after %v, before the session and its lock delay were over", waited)
	}
	if !isClosed(lost) {
		t.Error("the old holder was not told during the lock delay")
	}
	harness.Check(t, next.Unlock())
}

// A session without a TTL lasts as long as the proxy that created it.
func holderWithKilledProxyIsReplaced(t *testing.T, proxy *harness.Proxy, survivor *api.Client) {
	client := connect(t, proxy.Consul)
	id, _, err := client.Session().Create(&api.SessionEntry{LockDelay: time.Millisecond}, nil)
	harness.Check(t, err)
	lost := hold(t, must(client.LockOpts(&api.LockOptions{Key: "killed", Session: id}))(t).Lock)
	proxy.Kill()

	next := must(survivor.LockKey("killed"))(t)
	hold(t, next.Lock)
	if !isClosed(lost) {
		t.Error("the old holder was not told")
	}
	harness.Check(t, next.Unlock())
}

func renewingLockHolderStays(t *testing.T, clients [2]*api.Client) {
	options := api.LockOptions{Key: "stays", SessionTTL: ttl.String(), LockDelay: time.Millisecond}
	holder := must(clients[0].LockOpts(&options))(t)
	lost := hold(t, holder.Lock)

	rival := must(clients[1].LockOpts(&api.LockOptions{Key: "stays", LockTryOnce: true, LockWaitTime: 2*ttl + 4*time.Second}))(t)
	if must(rival.Lock(nil))(t) != nil || isClosed(lost) {
		t.Fatal("a holder that renews lost the lock")
	}
	harness.Check(t, holder.Unlock())
	hold(t, rival.Lock)
	harness.Check(t, rival.Unlock())
}

func semaphoreKeepsItsLimit(t *testing.T, clients [2]*api.Client) {
	const limit, contenders, rounds = 2, 5, 3
	var holders atomic.Int32
	full := make(chan struct{})
	fill := sync.OnceFunc(func() { close(full) })
	contend(t, clients, contenders, func(t *testing.T, client *api.Client) {
		for range rounds {
			semaphore := must(client.SemaphorePrefix("slots", limit))(t)
			lost := hold(t, semaphore.Acquire)
			if n := holders.Add(1); n > limit {
				t.Errorf("%d hold a semaphore of %d", n, limit)
			} else if n == limit {
				fill()
			}
			select {
			case <-full:
			case <-deadline(t):
				t.Error("the semaphore never filled")
			}
			// Writes keep the slot taken while the others try.
			for i := range 3 {
				must(client.KV().Put(&api.KVPair{Key: "work", Flags: uint64(i)}, nil))(t)
			}
			if isClosed(lost) {
				t.Error("a connected holder lost its slot")
			}
			holders.Add(-1)
			harness.Check(t, semaphore.Release())
		}
	})
	harness.Check(t, must(clients[1].SemaphorePrefix("slots", limit))(t).Destroy())
}

func silentSemaphoreHolderIsReplaced(t *testing.T, clients [2]*api.Client) {
	steady := must(clients[1].SemaphoreOpts(&api.SemaphoreOptions{Prefix: "pair", Limit: 2, SessionTTL: ttl.String()}))(t)
	steadyLost := hold(t, steady.Acquire)
	begun := time.Now()
	id := session(t, clients[0], api.SessionEntry{Behavior: api.SessionBehaviorDelete})
	silent := must(clients[0].SemaphoreOpts(&api.SemaphoreOptions{Prefix: "pair", Limit: 2, Session: id}))(t)
	lost := hold(t, silent.Acquire)

	next := must(clients[1].SemaphorePrefix("pair", 2))(t)
	hold(t, next.Acquire)
	if waited := time.Since(begun); waited < 2*ttl {
		t.Errorf("replaced after %v, before the session was over", waited)
	}
	awaitLoss(t, lost)
	if isClosed(steadyLost) {
		t.Error("the holder that renews lost its slot")
	}
	harness.Check(t, next.Release())
	harness.Check(t, steady.Release())
}
