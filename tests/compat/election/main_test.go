package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate/tests/compat/harness"
)

// With CANDIDATE, this program is the example, so that the test need not build it.
func TestMain(m *testing.M) {
	if os.Getenv("CANDIDATE") != "" {
		main()
	}
	os.Exit(m.Run())
}

func TestTheManualShowsThisProgram(t *testing.T) {
	source, err := os.ReadFile("main.go")
	harness.Check(t, err)
	page, err := os.ReadFile("../../../docs/develop/proxy.md")
	harness.Check(t, err)
	if !strings.Contains(string(page), "```go\n"+string(source)+"```\n") {
		t.Error("docs/develop/proxy.md does not show main.go")
	}
	if lines := strings.Count(string(source), "\n"); lines >= 40 {
		t.Errorf("the example has %d lines", lines)
	}
}

// campaign starts the example. The channel gets its fence once it leads, and closes if it fails.
func campaign(t *testing.T, address, name string) (*harness.Process, <-chan int64) {
	command := exec.Command(os.Args[0], address, name)
	command.Env = append(os.Environ(), "CANDIDATE=1")
	stdout, err := command.StdoutPipe()
	harness.Check(t, err)
	process, fences := harness.Start(t, command), make(chan int64, 1)
	go func() {
		defer close(fences)
		var fence int64
		if _, err := fmt.Fscanf(bufio.NewReader(stdout), name+" leads with fence %d\n", &fence); err == nil {
			fences <- fence
		}
	}()
	return process, fences
}

func TestASecondCandidateLeadsOnlyAfterTheFirstDies(t *testing.T) {
	ledger := harness.Ledger(t)
	one, other := ledger.Proxy(t).Etcd, ledger.Proxy(t).Etcd
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	fence := func(name string, fences <-chan int64) int64 {
		select {
		case fence, leads := <-fences:
			if leads {
				return fence
			}
		case <-ctx.Done():
		}
		t.Fatalf("%s does not lead", name)
		return 0
	}
	alice, ofAlice := campaign(t, one, "alice")
	first := fence("alice", ofAlice)

	client, err := clientv3.NewFromURL(other)
	harness.Check(t, err)
	defer client.Close()
	changes := client.Watch(ctx, "/shop/leader", clientv3.WithPrefix(), clientv3.WithRev(first+1))
	_, ofBob := campaign(t, other, "bob")
	if change := <-changes; len(change.Events) == 0 || string(change.Events[0].Kv.Value) != "bob" {
		t.Fatalf("bob is no candidate: %+v", change)
	}
	// A later read gives bob the time to make a mistake.
	_, err = client.Get(ctx, "/shop/leader")
	harness.Check(t, err)
	if len(ofBob) > 0 {
		t.Fatal("bob leads beside alice")
	}

	alice.Kill()
	if second := fence("bob", ofBob); second <= first {
		t.Fatalf("the fence went from %d to %d", first, second)
	}
}
