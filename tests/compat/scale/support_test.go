package scale

import (
	"bufio"
	"context"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"quorate/tests/compat/harness"
)

// begin starts a ledger. The context ends with the test, or after `limit`.
func begin(t *testing.T, limit time.Duration) (context.Context, *harness.Network) {
	t.Helper()
	if os.Getenv("COMPAT_SCALE") != "1" {
		t.Skip("set COMPAT_SCALE=1, and QUORATE to an optimised program")
	}
	ledger := harness.Ledger(t)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	return ctx, ledger
}

func connect(t *testing.T, address string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
	harness.Check(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// inParallel calls `do` for each number below `count`, on `workers` goroutines. An error ends the test.
func inParallel(t *testing.T, workers, count int, do func(number int) error) {
	t.Helper()
	var group sync.WaitGroup
	var next atomic.Int64
	var failure atomic.Pointer[error]
	for range workers {
		group.Go(func() {
			for failure.Load() == nil {
				number := int(next.Add(1)) - 1
				if number >= count {
					return
				}
				if err := do(number); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	group.Wait()
	if err := failure.Load(); err != nil {
		t.Fatal(*err)
	}
}

// metric reads one of a proxy's metrics.
func metric(t *testing.T, address, name string) int {
	t.Helper()
	response, err := (&http.Client{Timeout: time.Minute}).Get("http://" + address + "/metrics")
	harness.Check(t, err)
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if text, found := strings.CutPrefix(lines.Text(), "quorate_proxy_"+name+" "); found {
			value, err := strconv.Atoi(text)
			harness.Check(t, err)
			return value
		}
	}
	t.Fatalf("the proxy has no metric %s", name)
	return 0
}
