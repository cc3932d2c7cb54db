package faults

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"quorate/tests/compat/harness"
)

// patience limits each wait for something that must happen.
const patience = 60 * time.Second

func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	if !holdsWithin(patience, holds) {
		t.Fatalf("waited in vain until %s", what)
	}
}

func holdsWithin(limit time.Duration, holds func() bool) bool {
	for end := time.Now().Add(limit); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

func receive[T any](t testing.TB, what string, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(patience):
		t.Fatalf("waited in vain for %s", what)
	}
	return value
}

// fromGenesis returns what the group in `pattern` matches on each line of the genesis.
func fromGenesis(t testing.TB, ledger *harness.Network, pattern string) (found []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(ledger.Dir, "genesis.toml"))
	harness.Check(t, err)
	for _, match := range regexp.MustCompile("(?m)^"+pattern+"$").FindAllSubmatch(text, -1) {
		found = append(found, string(match[1]))
	}
	if len(found) == 0 {
		t.Fatalf("the genesis has no line %s", pattern)
	}
	return found
}

func parameter(t testing.TB, ledger *harness.Network, name string) int {
	t.Helper()
	value, err := strconv.Atoi(fromGenesis(t, ledger, name+` = (\d+)`)[0])
	harness.Check(t, err)
	return value
}

// gateways returns the address of each replica's client API.
func gateways(t testing.TB, ledger *harness.Network) []string {
	return fromGenesis(t, ledger, `api = "http://(127\.0\.0\.1:\d+)"`)
}

// proxy is a running proxy, and an etcd client of it.
type proxy struct {
	*clientv3.Client
	process *harness.Proxy
}

// startProxy starts a proxy that knows only the given gateways. Without any, it knows all replicas.
func startProxy(t testing.TB, ledger *harness.Network, gateways []string, options ...string) proxy {
	t.Helper()
	for _, gateway := range gateways {
		options = append(options, "--endpoint", "http://"+gateway)
	}
	process := ledger.Proxy(t, options...)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{process.Etcd}, Logger: zap.NewNop()})
	harness.Check(t, err)
	t.Cleanup(func() { client.Close() })
	_, err = client.Get(harness.Within(t, patience), "ready", clientv3.WithSerializable())
	harness.Check(t, err)
	return proxy{client, process}
}

// version returns how often a key was written since it was created, or 0 if it does not exist.
func (p proxy) version(t testing.TB, key string) int64 {
	t.Helper()
	response, err := p.Get(harness.Within(t, patience), key)
	harness.Check(t, err)
	if len(response.Kvs) == 0 {
		return 0
	}
	return response.Kvs[0].Version
}

func (p proxy) metric(t testing.TB, name string) int {
	t.Helper()
	answer := fetch(p.process.Etcd, "/metrics")
	match := regexp.MustCompile(`(?m)^quorate_proxy_` + name + ` (\d+)$`).FindStringSubmatch(answer.body)
	if match == nil {
		t.Fatalf("there is no metric %s in %+v", name, answer)
	}
	value, err := strconv.Atoi(match[1])
	harness.Check(t, err)
	return value
}

// page is the answer to an HTTP request. If there is none, the status is 0 and the body says why.
type page struct {
	status int
	body   string
}

func fetch(address, path string) page {
	response, err := (&http.Client{Timeout: patience}).Get("http://" + address + path)
	if err != nil {
		return page{body: err.Error()}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return page{body: err.Error()}
	}
	return page{response.StatusCode, string(body)}
}
