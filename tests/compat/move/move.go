// Package move tests `quorate etcd copy` with a real etcd and with Kubernetes.
//
// This file holds what the packages commands and scale also use, so it imports no foreign module.
package move

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// Report is what a copy prints.
type Report struct {
	Outcome  string
	From, To struct {
		Kind     string
		Revision int64
	}
	Keys, Leases int
	EndedLeases  int   `json:"ended_leases"`
	ExactOrder   bool  `json:"exact_order"`
	BumpRevision int64 `json:"bump_revision"`
	DropsAccess  bool  `json:"drops_access_rules"`
	Misfits      []struct{ Key, Lease, Why string }
}

func run(t testing.TB, args []string) (report Report, stderr string, exit int) {
	t.Helper()
	args = append([]string{"-q", "-o", "json", "--timeout", "90s", "etcd", "copy"}, args...)
	command := exec.CommandContext(harness.Within(t, 30*time.Minute), harness.Program(t, "QUORATE"), args...)
	var log strings.Builder
	command.Env, command.Stderr = []string{"TMPDIR=" + t.TempDir()}, &log
	output, _ := command.Output()
	if len(output) > 0 {
		harness.Check(t, json.Unmarshal(output, &report))
	}
	return report, log.String(), command.ProcessState.ExitCode()
}

// Copy runs a copy that must succeed.
func Copy(t testing.TB, args ...string) Report {
	t.Helper()
	report, stderr, exit := run(t, args)
	if exit != 0 {
		t.Fatalf("the copy %v exited with %d: %s", args, exit, stderr)
	}
	return report
}

// Refused runs a copy that must fail with this exit code, and with these words in its error.
func Refused(t testing.TB, exit int, words string, args ...string) Report {
	t.Helper()
	report, stderr, got := run(t, args)
	if got != exit || !strings.Contains(stderr, words) {
		t.Fatalf("the copy %v should exit with %d and say %q, but gave %d: %s", args, exit, words, got, stderr)
	}
	return report
}

// Etcd starts a real etcd with the data in `dir`, and returns its URL. `scheme` is http or https.
func Etcd(t testing.TB, scheme, dir string, more ...string) (string, *harness.Process) {
	t.Helper()
	addresses := harness.FreeAddresses(t, 2)
	clients := scheme + "://" + addresses[0]
	// All these servers advertise the same peer address, and so have the same cluster id.
	process := harness.Start(t, harness.EtcdCommand(t, append([]string{
		"--data-dir", dir, "--log-level", "error", "--listen-peer-urls", "http://" + addresses[1],
		"--listen-client-urls", clients, "--advertise-client-urls", clients,
	}, more...)...))
	harness.Await(t, "etcd to listen", func() bool {
		connection, err := net.Dial("tcp", addresses[0])
		return err == nil && connection.Close() == nil
	})
	return clients, process
}

// Tripwire relays connections to `address`, and returns its own. The first time that a client sends
// `marker`, it holds those bytes back while `trip` runs. If that returns false, it cuts the connection.
// So a test can act at a known point of a copy.
func Tripwire(t testing.TB, address, marker string, trip func() bool) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Check(t, err)
	t.Cleanup(func() { listener.Close() })
	var once sync.Once
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", strings.TrimPrefix(address, "http://"))
		if err != nil {
			return
		}
		defer server.Close()
		go io.Copy(client, server)
		var seen []byte
		for buffer, goesOn := make([]byte, 1<<16), true; ; {
			length, err := client.Read(buffer)
			seen = append(seen[max(0, len(seen)-len(marker)):], buffer[:length]...)
			if bytes.Contains(seen, []byte(marker)) {
				once.Do(func() { goesOn = trip() })
			}
			if err != nil || !goesOn {
				return
			}
			server.Write(buffer[:length])
		}
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go relay(client)
		}
	}()
	return listener.Addr().String()
}
