package etcd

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

func (a access) run(client *clientv3.Client) outcome {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	key := fmt.Sprint("register/", a.register)
	if a.value == "" {
		response, err := client.Get(ctx, key)
		if err != nil {
			return outcome{unknown: true}
		}
		return outcome{value: valueOf(response)}
	}
	txn := client.Txn(ctx)
	if a.swap && a.old == "" {
		txn = txn.If(clientv3.Compare(clientv3.Version(key), "=", 0))
	} else if a.swap {
		txn = txn.If(clientv3.Compare(clientv3.Value(key), "=", a.old))
	}
	response, err := txn.Then(clientv3.OpPut(key, a.value)).Commit()
	return outcome{unknown: err != nil, swapped: err == nil && response.Succeeded}
}

func TestModelRefusesAStaleRead(t *testing.T) {
	if porcupine.CheckOperations(registers, []porcupine.Operation{
		{Input: access{value: "new"}, Output: outcome{}, Call: 1, Return: 2},
		{Input: access{}, Output: outcome{}, Call: 3, Return: 4},
	}) {
		t.Error("a read may miss an earlier write")
	}
}

func TestThreeProxiesAreLinearizableWhileThePrimaryDies(t *testing.T) {
	const workers, rounds = 9, 200
	addresses, killPrimary := servers(t, 3)
	var clients []*clientv3.Client
	for _, address := range addresses {
		clients = append(clients, connect(t, address))
	}
	start, ctx := time.Now(), within(t, 3*patience)
	histories := make([][]porcupine.Operation, workers)
	var warm, done sync.WaitGroup
	killed, kill := context.WithCancel(ctx)
	defer kill()
	warm.Add(workers)
	for worker := range workers {
		done.Go(func() {
			warmed := sync.OnceFunc(warm.Done)
			defer warmed()
			random := rand.New(rand.NewPCG(uint64(worker), 0))
			var known [registerCount]string
			// Each worker gets `rounds` answers before the kill, and as many after it.
			for step, after := 0, 0; after < rounds && ctx.Err() == nil; step++ {
				in := access{register: random.IntN(registerCount)}
				if random.IntN(2) == 0 {
					in.value, in.swap, in.old = fmt.Sprint(worker, "/", step), random.IntN(2) == 0, known[in.register]
				}
				late, call := killed.Err() != nil, int64(time.Since(start))
				out := in.run(clients[random.IntN(len(clients))])
				operation := porcupine.Operation{ClientId: worker, Input: in, Output: out, Call: call, Return: int64(time.Since(start))}
				switch {
				case out.unknown && in.value == "":
					continue
				case out.unknown:
					// The write may take effect at any later time.
					operation.Return = math.MaxInt64
				case in.value == "":
					known[in.register] = out.value
				}
				if histories[worker] = append(histories[worker], operation); len(histories[worker]) == rounds {
					warmed()
				}
				if late && !out.unknown {
					after++
				}
			}
		})
	}
	warm.Wait()
	killPrimary()
	kill()
	done.Wait()
	check(t, ctx.Err())
	history := slices.Concat(histories...)
	if result := porcupine.CheckOperationsTimeout(registers, history, patience); result != porcupine.Ok {
		t.Fatalf("the check of %d operations ended with %s", len(history), result)
	}
	unknown, slowest := 0, int64(0)
	for _, operation := range history {
		if operation.Output.(outcome).unknown {
			unknown++
		} else {
			slowest = max(slowest, operation.Return-operation.Call)
		}
	}
	t.Logf("%d operations, %d with unknown outcome; the slowest took %v", len(history), unknown, time.Duration(slowest))
	watchesAgree(t, clients)
}

// watchesAgree checks that each proxy reports every revision once, and all report the same.
func watchesAgree(t *testing.T, clients []*clientv3.Client) {
	ctx := within(t, patience)
	last, err := clients[0].Put(ctx, "register/end", "")
	check(t, err)
	var first []string
	for i, client := range clients {
		var events []string
		next := int64(2)
		for watch := client.Watch(ctx, "register/", clientv3.WithPrefix(), clientv3.WithRev(next)); next <= last.Header.Revision; {
			response := <-watch
			check(t, response.Err())
			check(t, ctx.Err())
			for _, event := range response.Events {
				if event.Kv.ModRevision != next {
					t.Fatalf("proxy %d reported revision %d in place of %d", i, event.Kv.ModRevision, next)
				}
				events, next = append(events, event.Kv.String()), next+1
			}
		}
		if i == 0 {
			first = events
		} else if !slices.Equal(events, first) {
			t.Errorf("proxies 0 and %d reported different events", i)
		}
	}
}
