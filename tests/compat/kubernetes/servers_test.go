package kubernetes

import (
	"context"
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

// etcdAddress starts a ledger and a proxy, or a real etcd as the control.
func etcdAddress(t testing.TB) string {
	t.Helper()
	if harness.IsControl() {
		return harness.Etcd(t, nil, "--watch-progress-notify-interval", "5s")
	}
	return harness.Ledger(t).Proxy(t).Etcd
}

// A secureStore is a proxy, or a real etcd as the control, that demands client certificates.
type secureStore struct {
	address   string
	authority *harness.Authority
	identity  harness.Identity
}

// startSecureStore calls `ledger` unless this is the control.
func startSecureStore(t testing.TB, ledger func(testing.TB) *harness.Network) *secureStore {
	t.Helper()
	s := &secureStore{authority: harness.NewAuthority(t)}
	s.identity = s.authority.Issue(t, "store")
	if harness.IsControl() {
		s.address = harness.Etcd(t, &s.identity, "--watch-progress-notify-interval", "5s")
	} else {
		s.address = ledger(t).Proxy(t, s.identity.ProxyOptions()...).Etcd
	}
	return s
}

// options point kube-apiserver at the store, with a new certificate.
func (s *secureStore) options(t testing.TB) []string {
	return s.authority.Issue(t, "kube-apiserver").KubeOptions(s.address)
}
