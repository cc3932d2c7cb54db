package faults

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate/tests/compat/harness"
)

const registerCount = 3

// access reads a register if `value` is empty. Otherwise it writes, with `swap` only over `old`.
type access struct {
	register   int
	swap       bool
	old, value string
}

type outcome struct {
	value            string
	swapped, unknown bool
}

var registers = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		parts := make([][]porcupine.Operation, registerCount)
		for _, operation := range history {
			register := operation.Input.(access).register
			parts[register] = append(parts[register], operation)
		}
		return parts
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		in, out := input.(access), output.(outcome)
		switch {
		case in.value == "":
			return out.value == state, state
		case in.swap && in.old != state:
			return !out.swapped, state
		}
		return !in.swap || out.swapped || out.unknown, in.value
	},
}

func TestModelRefusesAStaleRead(t *testing.T) {
	if porcupine.CheckOperations(registers, []porcupine.Operation{
		{Input: access{value: "new"}, Output: outcome{}, Call: 1, Return: 2},
		{Input: access{}, Output: outcome{}, Call: 3, Return: 4},
	}) {
		t.Error("a read may miss an earlier write")
	}
}

func (a access) run(through proxy) (outcome, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	key := fmt.Sprint("register/", a.register)
	if a.value == "" {
		response, err := through.Get(ctx, key)
		if err != nil || len(response.Kvs) == 0 {
			return outcome{unknown: err != nil}, err
		}
		return outcome{value: string(response.Kvs[0].Value)}, nil
	}
	txn := through.Txn(ctx)
	if a.swap && a.old == "" {
		txn = txn.If(clientv3.Compare(clientv3.Version(key), "=", 0))
	} else if a.swap {
		txn = txn.If(clientv3.Compare(clientv3.Value(key), "=", a.old))
	}
	response, err := txn.Then(clientv3.OpPut(key, a.value)).Commit()
	return outcome{unknown: err != nil, swapped: err == nil && response.Succeeded}, err
}

// history records the requests to some proxies, and watches all keys through each of them.
type history struct {
	proxies []proxy
	start   time.Time
	// from is the revision at which the watches begin.
	from    int64
	watches []clientv3.WatchChan

	sync.Mutex
	operations []porcupine.Operation
	answers    int
	failures   []error
	slowest    time.Duration
}

func record(t *testing.T, proxies []proxy) *history {
	now, err := proxies[0].Put(harness.Within(t, patience), "start", "")
	harness.Check(t, err)
	h := &history{proxies: proxies, start: time.Now(), from: now.Header.Revision + 1}
	for _, proxy := range proxies {
		h.watches = append(h.watches, proxy.Watch(t.Context(), "", clientv3.WithPrefix(), clientv3.WithRev(h.from)))
	}
	return h
}

// note counts a request that began at `begun` and has just ended.
func (h *history) note(begun time.Time, err error) {
	took := time.Since(begun)
	h.Lock()
	defer h.Unlock()
	if err != nil {
		h.failures = append(h.failures, err)
		return
	}
	h.answers, h.slowest = h.answers+1, max(h.slowest, took)
}

func (h *history) answered() int {
	h.Lock()
	defer h.Unlock()
	return h.answers
}

func (h *history) run(worker int, in access, through proxy) outcome {
	begun := time.Now()
	out, err := in.run(through)
	h.note(begun, err)
	end := int64(time.Since(h.start))
	if out.unknown && in.value == "" {
		return out
	} else if out.unknown {
		// The write may take effect at any later time.
		end = math.MaxInt64
	}
	h.Lock()
	defer h.Unlock()
	call := int64(begun.Sub(h.start))
	h.operations = append(h.operations, porcupine.Operation{ClientId: worker, Input: in, Output: out, Call: call, Return: end})
	return out
}

// work starts workers that write a register through one proxy and then read it through another, at
// most once per `pace`. They end when the returned function is called.
func (h *history) work(t *testing.T, workers int, pace time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	for worker := range workers {
		done.Go(func() {
			random, count := rand.New(rand.NewPCG(uint64(worker), 0)), len(h.proxies)
			var known [registerCount]string
			for step, ticks := 0, time.Tick(pace); ctx.Err() == nil; step++ {
				register, writer := random.IntN(registerCount), (worker+step)%count
				h.run(worker, access{register, random.IntN(2) == 0, known[register], fmt.Sprint(worker, "/", step)}, h.proxies[writer])
				reader := (writer + 1 + random.IntN(count-1)) % count
				known[register] = h.run(worker, access{register: register}, h.proxies[reader]).value
				<-ticks
			}
		})
	}
	stop = func() { cancel(); done.Wait() }
	t.Cleanup(stop)
	return stop
}

// verify checks that the history is linearizable, and that all watches have reported the same
// events, one for each revision.
func (h *history) verify(t *testing.T) {
	t.Logf("%d requests were answered, and %d failed; the slowest took %v", h.answers, len(h.failures), h.slowest)
	switch porcupine.CheckOperationsTimeout(registers, h.operations, patience) {
	case porcupine.Illegal:
		t.Fatalf("the history of %d operations is not linearizable", len(h.operations))
	case porcupine.Unknown:
		t.Fatalf("the check of %d operations did not finish", len(h.operations))
	}
	last, err := h.proxies[0].Put(harness.Within(t, patience), "end", "")
	harness.Check(t, err)
	var first []string
	for i, watch := range h.watches {
		var events []string
		for next := h.from; next <= last.Header.Revision; {
			response := receive(t, fmt.Sprint("revision ", next), watch)
			if len(response.Events) == 0 {
				t.Fatalf("the watch of proxy %d ended before revision %d: %v", i, next, response.Err())
			}
			for _, event := range response.Events {
				if event.Kv.ModRevision != next {
					t.Fatalf("proxy %d reported revision %d in place of %d", i, event.Kv.ModRevision, next)
				}
				events, next = append(events, event.Kv.String()), next+1
			}
		}
		if events = events[:last.Header.Revision-h.from+1]; i == 0 {
			first = events
		} else if !slices.Equal(events, first) {
			t.Errorf("proxies 0 and %d reported different events", i)
		}
	}
}
