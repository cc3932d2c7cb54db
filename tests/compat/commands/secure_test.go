package commands

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
)

func (e etcdctl) with(settings ...string) etcdctl {
	e.env = slices.Concat(e.env, settings)
	return e
}

func (e etcdctl) showing(identity harness.Identity) etcdctl {
	return e.with("ETCDCTL_ENDPOINTS=https://"+e.address,
		"ETCDCTL_CACERT="+identity.Trust, "ETCDCTL_CERT="+identity.Cert, "ETCDCTL_KEY="+identity.Key)
}

// status makes a request on a connection of its own. If that fails, it returns the error's text.
func status(t *testing.T, url string, config *tls.Config) string {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}, Timeout: harness.Patience}
	response, err := client.Get(url)
	if err != nil {
		return err.Error()
	}
	harness.Check(t, response.Body.Close())
	return response.Status
}

func certificatesAndPasswords(t *testing.T, ledger *harness.Network) {
	authority, users := harness.NewAuthority(t), filepath.Join(t.TempDir(), "users.toml")
	own, client := authority.Issue(t, "proxy"), authority.Issue(t, "shop")
	password := strings.TrimSpace(string(ledger.Run(t, "password", "set", "shop", "--users", users)))
	proxy := ledger.Proxy(t, append(own.ProxyOptions(), "--users", users, "--metrics", "127.0.0.1:0")...)

	anonymous := newEtcdctl(t, proxy.Etcd).showing(client)
	shop := anonymous.with("ETCDCTL_USER=shop:" + password)
	shop.prints(t, "OK", "put", "secure/a", "1")
	anonymous.fails(t, "user name is empty", "get", "secure/a")
	anonymous.with("ETCDCTL_USER=shop:wrong").fails(t, "authentication failed", "get", "secure/a")
	shop.prints(t, "1, started, quorate, , https://"+proxy.Etcd+", false", "member", "list")

	foreign, nameless, old := harness.NewAuthority(t).Issue(t, "shop"), client.Config(t), client.Config(t)
	foreign.Trust, nameless.Certificates, old.MaxVersion = authority.File, nil, tls.VersionTLS12
	for _, address := range []string{proxy.Etcd, proxy.Consul, proxy.Kubernetes} {
		for config, want := range map[*tls.Config]string{old: "200 OK", foreign.Config(t): "remote error: tls: ", nameless: "certificate required"} {
			if got := status(t, "https://"+address+"/readyz", config); !strings.Contains(got, want) {
				t.Errorf("%s: got %q, want %q", address, got, want)
			}
		}
		same(t, "a receipt without a token at "+address, status(t, "https://"+address+"/quorate/receipts/2", old), "400 Bad Request")
	}
	for path, want := range map[string]string{"/readyz": "200 OK", "/metrics": "200 OK", "/quorate/receipts/2": "404 Not Found"} {
		same(t, path, status(t, "http://"+proxy.Metrics+path, nil), want)
	}

	file := filepath.Join(t.TempDir(), "password.txt")
	harness.Check(t, os.WriteFile(file, []byte("\ufeffnew word\r\n"), 0o600))
	ledger.Run(t, "password", "set", "shop", "--users", users, "--from", file)
	harness.Await(t, "the new password to work", func() bool {
		return anonymous.with("ETCDCTL_USER=shop:new word").command(t.Context(), "get", "secure/a").Run() == nil
	})
	shop.fails(t, "authentication failed", "get", "secure/a")
}

func unsafeOptions(t *testing.T, ledger *harness.Network) {
	one, two := harness.NewAuthority(t).Issue(t, "one"), harness.NewAuthority(t).Issue(t, "two")
	for why, options := range map[string][]string{
		"--consul would bypass --users": {"--etcd", "127.0.0.1:0", "--consul", "127.0.0.1:0", "--users", "users.toml"},
		"is no file of users":           {"--etcd", "127.0.0.1:0", "--users", "genesis.toml"},
		"cannot serve TLS":              {"--etcd", "127.0.0.1:0", "--tls-cert", one.Cert, "--tls-key", two.Key},
		"has no port to protect":        append(one.ProxyOptions(), "--etcd", "unix:socket"),
		"that clients can dial":         {"--etcd", "127.0.0.1:0", "--advertise", "127.0.0.1:2379"},
	} {
		// A proxy that accepted the options would end too, for lack of its key.
		output, err := ledger.Command(append([]string{"proxy", "--key", "missing.pem"}, options...)...).CombinedOutput()
		if err == nil || !strings.Contains(string(output), why) {
			t.Errorf("%v should fail with %q, but gave: %v\n%s", options, why, err, output)
		}
	}
}

// On a socket, etcdctl 3.4 sends the path as its authority. It also has a password that nobody checks.
func unixSocket(t *testing.T, ledger *harness.Network) {
	address := "unix://" + filepath.Join(ledger.Dir, "etcd.sock")
	harness.StartAndRead(t, ledger.Command("proxy", "--etcd", address))
	e := newEtcdctl(t, address).with("ETCDCTL_USER=shop:unchecked")
	e.prints(t, "OK", "put", "socket/a", "1")
	e.prints(t, "1, started, quorate, , "+address+", false", "member", "list")
	e.run(t, "defrag")
}
