package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"quorate/tests/compat/harness"
)

const holderTTL = 4 * time.Second

// With HOLDER_ADDRESS, this program is a client that holds a lock and an office until it is killed.
func TestMain(m *testing.M) {
	address := os.Getenv("HOLDER_ADDRESS")
	if address == "" {
		os.Exit(m.Run())
	}
	client, err := clientv3.NewFromURL(address)
	if err != nil {
		panic(err)
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(int(holderTTL.Seconds())))
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	lock, office := concurrency.NewMutex(session, "/killed/lock"), concurrency.NewElection(session, "/killed/office")
	if err := errors.Join(lock.Lock(ctx), office.Campaign(ctx, "first")); err != nil {
		panic(err)
	}
	fmt.Println("holding")
	io.Copy(io.Discard, os.Stdin)
}

func newSession(t *testing.T, client *clientv3.Client) *concurrency.Session {
	session, err := concurrency.NewSession(client)
	harness.Check(t, err)
	t.Cleanup(func() { session.Close() })
	return session
}

// together runs `work` for `count` workers at once.
func together(t *testing.T, count int, work func(worker int) error) {
	var group sync.WaitGroup
	failures := make([]error, count)
	for worker := range count {
		group.Go(func() { failures[worker] = work(worker) })
	}
	group.Wait()
	harness.Check(t, errors.Join(failures...))
}

// number reads a missing value as 0.
func number(value string) int {
	n, _ := strconv.Atoi(value)
	return n
}

func valueOf(response *clientv3.GetResponse) string {
	if len(response.Kvs) == 0 {
		return ""
	}
	return string(response.Kvs[0].Value)
}

func TestRecipesThroughTwoProxies(t *testing.T) {
	addresses, _ := servers(t, 2)
	clients := []*clientv3.Client{connect(t, addresses[0]), connect(t, addresses[1])}
	t.Run("Mutex", func(t *testing.T) { mutexExcludes(t, clients) })
	t.Run("Election", func(t *testing.T) { electionPassesOn(t, clients) })
	t.Run("STM", func(t *testing.T) { transfersAddUp(t, clients) })
	t.Run("KilledHolder", func(t *testing.T) { killedHolderIsReplaced(t, addresses[0], clients[1]) })
}

func mutexExcludes(t *testing.T, clients []*clientv3.Client) {
	const workers, rounds = 6, 10
	ctx := harness.Within(t, patience)
	var sessions []*concurrency.Session
	for worker := range workers {
		sessions = append(sessions, newSession(t, clients[worker%2]))
	}
	var holders atomic.Int32
	together(t, workers, func(worker int) error {
		client, mutex := clients[worker%2], concurrency.NewMutex(sessions[worker], "/mutex")
		for range rounds {
			if err := mutex.Lock(ctx); err != nil {
				return err
			}
			if holders.Add(1) != 1 {
				t.Error("two clients hold the lock")
			}
			count, err := client.Get(ctx, "count")
			if err != nil {
				return err
			}
			_, err = client.Put(ctx, "count", strconv.Itoa(number(valueOf(count))+1))
			holders.Add(-1)
			if err := errors.Join(err, mutex.Unlock(ctx)); err != nil {
				return err
			}
		}
		return nil
	})
	count, err := clients[0].Get(ctx, "count")
	harness.Check(t, err)
	if number(valueOf(count)) != workers*rounds {
		t.Errorf("%d increments left %s", workers*rounds, valueOf(count))
	}
}

func electionPassesOn(t *testing.T, clients []*clientv3.Client) {
	ctx := harness.Within(t, patience)
	first := concurrency.NewElection(newSession(t, clients[0]), "/office")
	second := concurrency.NewElection(newSession(t, clients[1]), "/office")
	if _, err := first.Leader(ctx); !errors.Is(err, concurrency.ErrElectionNoLeader) {
		t.Fatalf("before any campaign: %v", err)
	}
	leaders := concurrency.NewElection(newSession(t, clients[1]), "/office").Observe(ctx)
	expect := func(want string) {
		t.Helper()
		if leader := <-leaders; valueOf(&leader) != want {
			t.Fatalf("the observer saw %q, not %q", valueOf(&leader), want)
		}
	}
	harness.Check(t, first.Campaign(ctx, "one"))
	expect("one")
	candidates := clients[0].Watch(ctx, "/office/", clientv3.WithPrefix(), clientv3.WithRev(first.Rev()+1))
	elected := make(chan error, 1)
	go func() { elected <- second.Campaign(ctx, "two") }()
	<-candidates
	harness.Check(t, first.Proclaim(ctx, "still one"))
	expect("still one")
	if len(elected) > 0 {
		t.Fatalf("the second campaign ended while the first leads: %v", <-elected)
	}
	harness.Check(t, first.Resign(ctx))
	harness.Check(t, <-elected)
	expect("two")
}

func transfersAddUp(t *testing.T, clients []*clientv3.Client) {
	const workers, rounds, accounts = 6, 15, 3
	ctx := harness.Within(t, patience)
	account := func(n int) string { return fmt.Sprint("account/", n%accounts) }
	together(t, workers, func(worker int) error {
		for round := range rounds {
			sum := 0
			_, err := concurrency.NewSTM(clients[worker%2], func(stm concurrency.STM) error {
				add := func(key string, amount int) { stm.Put(key, strconv.Itoa(number(stm.Get(key))+amount)) }
				sum = 0
				for n := range accounts {
					sum += number(stm.Get(account(n)))
				}
				add(account(worker+round), -worker-1)
				add(account(worker+round+1), worker+1)
				add("transfers", 1)
				return nil
			}, concurrency.WithAbortContext(ctx))
			if err != nil || sum != 0 {
				return fmt.Errorf("the accounts add up to %d; error: %v", sum, err)
			}
		}
		return nil
	})
	transfers, err := clients[1].Get(ctx, "transfers")
	harness.Check(t, err)
	if number(valueOf(transfers)) != workers*rounds {
		t.Errorf("%d transfers were counted as %s", workers*rounds, valueOf(transfers))
	}
}

func killedHolderIsReplaced(t *testing.T, address string, client *clientv3.Client) {
	command := exec.Command(os.Args[0])
	command.Env = append(os.Environ(), "HOLDER_ADDRESS="+address)
	_, err := command.StdinPipe()
	harness.Check(t, err)
	holder, _ := harness.StartAndRead(t, command)
	ctx, session := harness.Within(t, patience), newSession(t, client)
	mutex := concurrency.NewMutex(session, "/killed/lock")
	won := make(chan error, 2)
	go func() { won <- mutex.Lock(ctx) }()
	go func() { won <- concurrency.NewElection(session, "/killed/office").Campaign(ctx, "second") }()
	select {
	case err := <-won:
		t.Fatalf("a holder that renews its lease was replaced; error: %v", err)
	case <-time.After(holderTTL * 3 / 2):
	}
	holder.Kill()
	killed := time.Now()
	harness.Check(t, errors.Join(<-won, <-won))
	if t.Logf("replaced after %v", time.Since(killed)); time.Since(killed) > 3*holderTTL {
		t.Errorf("that is too late for a lease of %v", holderTTL)
	}
}
