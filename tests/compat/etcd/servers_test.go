package etcd

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"quorate/tests/compat/harness"
)

// patience limits each wait for something that must happen.
const patience = 60 * time.Second

func connect(t testing.TB, address string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
	harness.Check(t, err)
	t.Cleanup(func() { client.Close() })
	_, err = client.Get(harness.Within(t, patience), "ready")
	harness.Check(t, err)
	return client
}

// realEtcd starts the program in ETCD_BINARY as a cluster of one, and returns its address.
func realEtcd(t testing.TB) string {
	t.Helper()
	return harness.Etcd(t, nil, "--logger", "zap", "--log-level", "error")
}

// servers returns the addresses of `count` proxies of a new ledger, and a function that kills its
// primary. With COMPAT_CONTROL=1 all addresses lead to one real etcd, which tests the tests.
func servers(t testing.TB, count int) (addresses []string, killPrimary func()) {
	t.Helper()
	if harness.IsControl() {
		address := realEtcd(t)
		for range count {
			addresses = append(addresses, address)
		}
		return addresses, func() {}
	}
	ledger := harness.Ledger(t)
	for range count {
		addresses = append(addresses, ledger.Proxy(t).Etcd)
	}
	return addresses, func() { ledger.KillPrimary(t) }
}
