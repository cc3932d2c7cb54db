// Package harness starts temporary ledgers and proxies on loopback, for tests with foreign clients.
//
// The variable QUORATE names the program under test.
package harness

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

const (
	startLimit = 90 * time.Second
	stopLimit  = 20 * time.Second
	free       = "127.0.0.1:0"
)

// Network is a running ledger of four replicas that has the application coord.
type Network struct {
	// Dir is the directory of the testnet.
	Dir     string
	program string
	env     []string
}

// Proxy is a running `quorate proxy`. Each address has the form IP:PORT.
type Proxy struct {
	Etcd       string `json:"etcd"`
	Consul     string `json:"consul"`
	Kubernetes string `json:"kubernetes"`
	HTTP       string `json:"http"`
	Metrics    string `json:"metrics"`
	*Process   `json:"-"`
}

// Program returns the program that an environment variable names. Without one, the test fails.
func Program(t testing.TB, variable string) string {
	t.Helper()
	path, err := exec.LookPath(os.Getenv(variable))
	if err != nil {
		t.Fatalf("set %s to the absolute path of the program: %v", variable, err)
	}
	return path
}

// Ledger starts a ledger with the newest rules. It stops when the test ends.
func Ledger(t testing.TB) *Network {
	t.Helper()
	return startLedger(t)
}

// DistantLedger is a Ledger with a round trip of 80 ms between its members.
func DistantLedger(t testing.TB) *Network {
	t.Helper()
	n := startLedger(t, "--links")
	for number := range 4 {
		n.Run(t, "testnet", "net", strconv.Itoa(number), "--delay", "40ms")
	}
	return n
}

// startLedger gives the options in `more` to `testnet up`.
func startLedger(t testing.TB, more ...string) *Network {
	t.Helper()
	// The name of t.TempDir can be too long for the testnet's Unix socket.
	home, err := os.MkdirTemp("", "compat")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(home) })
	n := &Network{Dir: filepath.Join(home, "net"), program: Program(t, "QUORATE")}
	// The user's own settings must not lead a test to another ledger.
	for _, setting := range os.Environ() {
		if !strings.HasPrefix(setting, "QUORATE_") {
			n.env = append(n.env, setting)
		}
	}
	n.env = append(n.env, "XDG_CACHE_HOME="+home, "XDG_STATE_HOME="+home, "XDG_CONFIG_HOME="+home)
	if err := os.Mkdir(n.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	n.Run(t, "testnet", "new", n.Dir, "--base-port", "0")
	t.Cleanup(func() {
		if output, err := n.Command("testnet", "down").CombinedOutput(); err != nil {
			t.Errorf("the testnet did not stop: %v\n%s", err, output)
		}
	})
	n.Run(t, append([]string{"testnet", "up", "--detach", "--wait", "90s"}, more...)...)
	return n
}

// Command prepares a command of the program under test, aimed at this ledger.
func (n *Network) Command(args ...string) *exec.Cmd {
	command := exec.Command(n.program, args...)
	command.Dir, command.Env = n.Dir, n.env
	return command
}

// Run runs a command that must succeed, and returns its standard output.
func (n *Network) Run(t testing.TB, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	command := n.Command(args...)
	command.Stderr = &stderr
	output, err := command.Output()
	if err != nil {
		t.Fatalf("quorate %s: %v\n%s%s", strings.Join(args, " "), err, output, &stderr)
	}
	return output
}

// KillPrimary ends the current primary with SIGKILL.
func (n *Network) KillPrimary(t testing.TB) {
	t.Helper()
	var status struct {
		Nodes []struct{ Member, Primary *int }
	}
	output := n.Run(t, "-o", "json", "status")
	if err := json.Unmarshal(output, &status); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	for number, replica := range status.Nodes {
		if replica.Member != nil && replica.Primary != nil && *replica.Member == *replica.Primary {
			n.Run(t, "testnet", "kill", strconv.Itoa(number))
			return
		}
	}
	t.Fatalf("no replica is the primary:\n%s", output)
}

// Proxy starts a proxy for etcd, Consul and Kubernetes on free ports. Options in `more` come last.
func (n *Network) Proxy(t testing.TB, more ...string) *Proxy {
	t.Helper()
	return n.startProxy(t, append([]string{"--etcd", free, "--consul", free, "--kubernetes", free}, more...)...)
}

// HTTPProxy starts a proxy that serves only --http, on a free port. Options in `more` come last.
func (n *Network) HTTPProxy(t testing.TB, more ...string) *Proxy {
	t.Helper()
	return n.startProxy(t, append([]string{"--http", free}, more...)...)
}

func (n *Network) startProxy(t testing.TB, options ...string) *Proxy {
	t.Helper()
	process, line := StartAndRead(t, n.Command(append([]string{"-o", "json", "proxy"}, options...)...))
	proxy := &Proxy{Process: process}
	if err := json.Unmarshal([]byte(line), proxy); err != nil {
		t.Fatalf("the proxy printed %q: %v", line, err)
	}
	return proxy
}

// Process is a program that ends with the test at the latest.
type Process struct {
	command *exec.Cmd
	once    sync.Once
}

// Start starts a program. If the test fails, it shows the end of the program's standard error.
func Start(t testing.TB, command *exec.Cmd) *Process {
	t.Helper()
	var log bytes.Buffer
	command.Stderr = &log
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	process := &Process{command: command}
	t.Cleanup(func() {
		process.Stop()
		if t.Failed() && log.Len() > 0 {
			t.Logf("%s wrote:\n%s", command, log.Bytes()[max(0, log.Len()-2000):])
		}
	})
	return process
}

// StartAndRead starts a program, and waits for the first line of its standard output.
func StartAndRead(t testing.TB, command *exec.Cmd) (*Process, string) {
	t.Helper()
	stdout, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	process := Start(t, command)
	defer time.AfterFunc(startLimit, process.Kill).Stop()
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatalf("%s printed no line: %v", command, err)
	}
	return process, strings.TrimSpace(line)
}

// Stop sends SIGTERM, and waits until the program has ended.
func (p *Process) Stop() { p.end(syscall.SIGTERM) }

// Kill sends SIGKILL, and waits until the program has ended.
func (p *Process) Kill() { p.end(syscall.SIGKILL) }

func (p *Process) end(signal os.Signal) {
	p.once.Do(func() {
		defer time.AfterFunc(stopLimit, func() { p.command.Process.Kill() }).Stop()
		p.command.Process.Signal(signal)
		p.command.Wait()
	})
}
