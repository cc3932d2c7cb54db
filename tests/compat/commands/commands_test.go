// Package commands drives the programs etcdctl and consul through two proxies of one ledger.
//
// ETCDCTL_BINARY and CONSUL_BINARY name them. Every change must pass these tests, so the package
// imports no foreign module and builds in seconds.
package commands

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
)

func TestCommands(t *testing.T) {
	ledger := harness.Ledger(t)
	one, two := ledger.Proxy(t), ledger.Proxy(t)
	e := etcdTests{newEtcdctl(t, one.Etcd), newEtcdctl(t, two.Etcd)}
	c := consulTests{newConsul(t, one.Consul), newConsul(t, two.Consul)}

	// These count revisions or compact the history, so nobody else may write meanwhile.
	t.Run("etcdctl/Keys", e.keys)
	t.Run("etcdctl/Txn", e.txn)
	t.Run("etcdctl/JSON", e.json)
	t.Run("etcdctl/Revoke", e.revoke)
	t.Run("etcdctl/WatchAndCompaction", e.watchAndCompaction)

	harness.Together(t, map[string]func(*testing.T){
		"etcdctl/LeaseExpires":           e.leaseExpires,
		"etcdctl/HoldersNeverOverlap":    e.holdersNeverOverlap,
		"etcdctl/KilledHolderIsReplaced": e.killedHolderIsReplaced,
		"etcdctl/Elect":                  e.elect,
		"etcdctl/Secure":                 func(t *testing.T) { certificatesAndPasswords(t, ledger) },
		"etcdctl/UnixSocket":             func(t *testing.T) { unixSocket(t, ledger) },
		"UnsafeOptions":                  func(t *testing.T) { unsafeOptions(t, ledger) },
		"consul/Keys":                    c.keys,
		"consul/Watch":                   c.watch,
		"consul/Sessions":                c.sessions,
		"consul/SessionExpires":          c.sessionExpires,
		"consul/HoldersNeverOverlap":     c.holdersNeverOverlap,
		"consul/Semaphore":               c.semaphore,
	})
}

// A tool is a foreign program that is aimed at one proxy.
type tool struct {
	program, address string
	env              []string
	input            string
}

func (p tool) command(ctx context.Context, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, p.program, args...)
	// The user's own settings must not lead the program to another server.
	command.Env = slices.Concat(p.env, []string{"PATH=" + os.Getenv("PATH")})
	command.Stdin = strings.NewReader(p.input)
	return command
}

func (p tool) withInput(input string) tool {
	p.input = input
	return p
}

// run runs a command that must succeed. It returns the words of its output, one space apart.
func (p tool) run(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	var stderr strings.Builder
	command := p.command(ctx, args...)
	command.Stderr = &stderr
	output, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", command, err, output, &stderr)
	}
	return strings.Join(strings.Fields(string(output)), " ")
}

func (p tool) prints(t *testing.T, want string, args ...string) {
	t.Helper()
	same(t, strings.Join(args, " "), p.run(t, args...), want)
}

func (p tool) fails(t *testing.T, reason string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	command := p.command(ctx, args...)
	if output, err := command.CombinedOutput(); err == nil || !strings.Contains(string(output), reason) {
		t.Fatalf("%s should fail with %q, but gave: %v\n%s", command, reason, err, output)
	}
}

func (p tool) follow(t *testing.T, args ...string) *harness.Followed {
	t.Helper()
	return harness.Follow(t, p.command(context.Background(), args...))
}

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// takeTurns starts six contenders on alternating proxies. Each runs `lock` with a shell script as its
// last argument. The script notes when it begins and ends, so any overlap shows in the order.
func takeTurns(t *testing.T, tools [2]tool, lock ...string) {
	const count = 6
	log := filepath.Join(t.TempDir(), "log")
	script := fmt.Sprintf("echo in >> '%[1]s'; sleep 0.2; echo out >> '%[1]s'", log)
	contenders := map[string]func(*testing.T){}
	for i := range count {
		contenders[fmt.Sprint(i)] = func(t *testing.T) { tools[i%2].run(t, slices.Concat(lock, []string{script})...) }
	}
	harness.Together(t, contenders)
	turns, err := os.ReadFile(log)
	harness.Check(t, err)
	same(t, "the turns", string(turns), strings.Repeat("in\nout\n", count))
}
