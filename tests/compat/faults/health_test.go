package faults

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate/tests/compat/harness"
)

// awaitHealth waits until /health passes, or with a reason, until it fails for that one.
func (p proxy) awaitHealth(t *testing.T, reason string) {
	t.Helper()
	var last page
	if !holdsWithin(patience, func() bool {
		last = fetch(p.process.Etcd, "/health")
		return (last.status == http.StatusOK) == (reason == "") && strings.Contains(last.body, reason)
	}) {
		t.Fatalf("/health says %+v, not %q", last, reason)
	}
}

// The replicas lose each other, while the proxies still reach them all.
func TestAPartitionEndsNoLease(t *testing.T) {
	ledger, ctx := harness.Ledger(t), harness.Within(t, 5*patience)
	ledger.Run(t, "testnet", "down")
	ledger.Run(t, "testnet", "up", "--detach", "--links", "--wait", "90s")
	holder, idle := startProxy(t, ledger, nil), startProxy(t, ledger, nil)
	const ttl = 15
	lease, err := holder.Grant(ctx, ttl)
	harness.Check(t, err)
	granted := time.Now()
	watch := idle.Watch(clientv3.WithRequireLeader(ctx), "lock", clientv3.WithCreatedNotify())
	receive(t, "the watch", watch)

	ledger.Run(t, "testnet", "partition", "0,1|2,3")
	if response := receive(t, "the end of the watch", watch); !errors.Is(response.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("the watch with hasleader ended with: %v", response.Err())
	}
	for _, p := range []proxy{holder, idle} {
		p.awaitHealth(t, "no write has committed")
	}
	health := exec.Command(harness.Program(t, "ETCDCTL_BINARY"), "--endpoints", idle.process.Etcd, "endpoint", "health")
	if output, err := health.CombinedOutput(); err == nil || !strings.Contains(string(output), "no write has committed") {
		t.Errorf("etcdctl endpoint health: %v: %s", err, output)
	}
	eventually(t, "the TTL is long over", func() bool { return time.Since(granted) > (ttl+3)*time.Second })

	ledger.Run(t, "testnet", "heal")
	for _, p := range []proxy{holder, idle} {
		p.awaitHealth(t, "")
		_, err = p.Put(ctx, "after", "")
		harness.Check(t, err)
	}
	if _, err = holder.KeepAliveOnce(ctx, lease.ID); err != nil {
		t.Fatalf("the lease did not outlive the partition: %v", err)
	}
}

func TestHealthFollowsTheKeysStanding(t *testing.T) {
	ledger, ctx := harness.Ledger(t), harness.Within(t, 5*patience)
	p := startProxy(t, ledger, nil)
	operate := func(change string) {
		ledger.Run(t, append(strings.Fields(change), "--key", "keys/operator.pem")...)
	}
	put := func() error {
		_, err := p.Put(ctx, "key", strings.Repeat("x", 4096))
		return err
	}
	for _, bar := range []struct{ change, reason, undo string }{
		{"role budget default 1KiB", "budget", "role budget default 1GiB"},
		{"client freeze client", "frozen", "client unfreeze client"},
		{"role revoke default all", "may no longer write", "role allow default write * --app coord"},
	} {
		if bar.reason == "budget" {
			// Only a limited budget counts what is used.
			operate(bar.undo)
			harness.Check(t, put())
		}
		operate(bar.change)
		p.awaitHealth(t, bar.reason)
		if put() == nil {
			t.Errorf("a put works after %s", bar.change)
		}
		operate(bar.undo)
		harness.Check(t, put())
		p.awaitHealth(t, "")
	}
	operate("client remove client")
	if err := put(); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("the put of a removed key got: %v", err)
	}
	p.awaitHealth(t, "removed")
}

// The proxy's clock is wrong at its start, and then jumps. FAKETIME_LIBRARY names libfaketime.
func TestWritesWorkWithAWrongClock(t *testing.T) {
	ledger := harness.Ledger(t)
	shift := filepath.Join(t.TempDir(), "shift")
	setClock := func(seconds string) {
		harness.Check(t, os.WriteFile(shift+".new", []byte(seconds), 0o600))
		harness.Check(t, os.Rename(shift+".new", shift))
	}
	setClock("-30")
	library := os.Getenv("FAKETIME_LIBRARY")
	if _, err := os.Stat(library); err != nil {
		t.Fatalf("set FAKETIME_LIBRARY to the path of libfaketimeMT.so.1: %v", err)
	}
	command := ledger.Command("proxy", "--etcd", "127.0.0.1:0")
	command.Env = append(command.Environ(), "LD_PRELOAD="+library, "FAKETIME_TIMESTAMP_FILE="+shift,
		"FAKETIME_NO_CACHE=1", "FAKETIME_DONT_FAKE_MONOTONIC=1")
	_, line := harness.StartAndRead(t, command)
	client, err := clientv3.NewFromURL(strings.TrimPrefix(line, "etcd "))
	harness.Check(t, err)
	defer client.Close()

	shifts := []string{"-30", "-55", "+30", "-15"}
	for _, seconds := range shifts {
		// A recent block would tell the proxy the time.
		idle := time.Now()
		eventually(t, "a bundle's validity has passed", func() bool { return time.Since(idle) > 11*time.Second })
		setClock(seconds)
		if _, err := client.Put(harness.Within(t, patience), "key", ""); err != nil {
			t.Fatalf("with the clock at %s s: %v", seconds, err)
		}
	}
	if version := (proxy{Client: client}).version(t, "key"); version != int64(len(shifts)) {
		t.Errorf("%d puts made version %d", len(shifts), version)
	}
}
