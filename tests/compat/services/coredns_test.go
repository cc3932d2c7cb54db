package services

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"quorate/tests/compat/harness"
)

func TestCoreDNS(t *testing.T) {
	t.Run("real etcd", func(t *testing.T) { resolve(t, realEtcd(t)) })
	t.Run("proxy", func(t *testing.T) { resolve(t, harness.Ledger(t).Proxy(t).Etcd) })
}

// resolve checks that CoreDNS follows the records in `store`.
func resolve(t *testing.T, store string) {
	ip, ports := freePorts(t)
	file := filepath.Join(t.TempDir(), "Corefile")
	settings := fmt.Sprintf("shop.test:%d {\n bind %s\n etcd {\n endpoint http://%s\n }\n}\n", ports[0], ip, store)
	harness.Check(t, os.WriteFile(file, []byte(settings), 0o600))
	start(t, "COREDNS_BINARY", "-conf", file)
	resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprint(ip, ":", ports[0]))
	}}
	answers := func(want ...string) {
		t.Helper()
		harness.Await(t, fmt.Sprint("the addresses ", want), func() bool {
			got, err := resolver.LookupHost(harness.Within(t, 10*time.Second), "db.shop.test.")
			var failure *net.DNSError
			slices.Sort(got)
			return slices.Equal(got, want) && (err == nil || errors.As(err, &failure) && failure.IsNotFound)
		})
	}

	client, err := clientv3.New(clientv3.Config{Endpoints: []string{store}, Logger: zap.NewNop()})
	harness.Check(t, err)
	defer client.Close()
	ctx := harness.Within(t, 5*harness.Patience)
	answers()
	lease, err := client.Grant(ctx, 600)
	harness.Check(t, err)
	_, err = client.Put(ctx, "/skydns/test/shop/db/a", `{"host":"127.0.0.11"}`)
	harness.Check(t, err)
	_, err = client.Put(ctx, "/skydns/test/shop/db/b", `{"host":"127.0.0.12"}`, clientv3.WithLease(lease.ID))
	harness.Check(t, err)
	answers("127.0.0.11", "127.0.0.12")
	_, err = client.Revoke(ctx, lease.ID)
	harness.Check(t, err)
	answers("127.0.0.11")
}
