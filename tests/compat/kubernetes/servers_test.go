package kubernetes

import (
	"context"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// patience limits each wait for something that must happen.
const patience = 3 * time.Minute

// eventually repeats an attempt until it succeeds.
func eventually(t testing.TB, what string, attempt func(context.Context) error) {
	t.Helper()
	ctx := harness.Within(t, patience)
	for {
		err := attempt(ctx)
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("waited %v for %s: %v", patience, what, err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// freeAddresses returns different addresses on loopback, for programs that cannot listen on port 0.
func freeAddresses(t testing.TB, count int) (addresses []string) {
	t.Helper()
	for range count {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		harness.Check(t, err)
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses
}

// etcdAddress starts a ledger and a proxy, or a real etcd as the control.
func etcdAddress(t testing.TB) string {
	t.Helper()
	if os.Getenv("COMPAT_CONTROL") != "1" {
		return harness.Ledger(t).Proxy(t).Etcd
	}
	addresses := freeAddresses(t, 2)
	clients, peers := "http://"+addresses[0], "http://"+addresses[1]
	command := exec.Command(harness.Program(t, "ETCD_BINARY"), "--data-dir", t.TempDir(),
		"--listen-client-urls", clients, "--advertise-client-urls", clients,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers,
		"--initial-cluster", "default="+peers, "--watch-progress-notify-interval", "5s")
	// etcd reads settings from the environment.
	command.Env = []string{}
	harness.Start(t, command)
	return addresses[0]
}
