package scale

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate/tests/compat/harness"
)

const (
	fewKeys   = 100_000
	manyKeys  = 1_000_000
	mostTimes = 12
	starts    = 3
	putsInTxn = 125
	// More blocks than the ledger's window, so that every state that a proxy accepts has all keys.
	blocksAfter = 300
)

func key(number int) string   { return fmt.Sprintf("/keys/%07d", number) }
func value(number int) string { return fmt.Sprintf("%0100d", number) }

// fill writes the keys from `from` to before `to`, through a proxy of its own.
func fill(ctx context.Context, t *testing.T, ledger *harness.Network, from, to int) {
	proxy := ledger.Proxy(t)
	defer proxy.Stop()
	client := connect(t, proxy.Etcd)
	inParallel(t, 16, (to-from)/putsInTxn, func(txn int) error {
		puts := make([]clientv3.Op, putsInTxn)
		for at := range puts {
			number := from + txn*putsInTxn + at
			puts[at] = clientv3.OpPut(key(number), value(number))
		}
		_, err := client.Txn(ctx).Then(puts...).Commit()
		return err
	})
	inParallel(t, 1, blocksAfter, func(int) error {
		_, err := client.Put(ctx, "/block", "")
		return err
	})
}

// start times a new proxy until it listens, and returns its peak memory up to then, in MiB.
func start(t *testing.T, ledger *harness.Network) (proxy harness.Proxy, seconds, mib float64) {
	command, begun := ledger.Command("-o", "json", "proxy", "--etcd", "127.0.0.1:0"), time.Now()
	process, line := harness.StartAndRead(t, command)
	seconds, proxy.Process = time.Since(begun).Seconds(), process
	harness.Check(t, json.Unmarshal([]byte(line), &proxy))
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", command.Process.Pid))
	harness.Check(t, err)
	kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	harness.Check(t, err)
	if metric(t, proxy.Etcd, "downloads_total") != 1 {
		t.Fatal("the proxy did not start from one downloaded state")
	}
	return proxy, seconds, float64(kib) / 1024
}

// verify reads all keys, and compares them with the first `count` that were written.
func verify(ctx context.Context, t *testing.T, client *clientv3.Client, count int) {
	const page = 50_000
	for from := 0; from < count; from += page {
		response, err := client.Get(ctx, key(from), clientv3.WithRange("/keys0"), clientv3.WithLimit(page))
		harness.Check(t, err)
		if response.Count != int64(count-from) || len(response.Kvs) != page {
			t.Fatalf("from %s on there are %d keys, not %d", key(from), response.Count, count-from)
		}
		for at, found := range response.Kvs {
			if string(found.Key) != key(from+at) || string(found.Value) != value(from+at) || found.Version != 1 {
				t.Fatalf("in place of %s there is %v", key(from+at), found)
			}
		}
	}
}

// measure returns the medians of several starts.
func measure(ctx context.Context, t *testing.T, ledger *harness.Network, count int) (seconds, mib float64) {
	var times, peaks []float64
	for run := range starts {
		proxy, seconds, mib := start(t, ledger)
		times, peaks = append(times, seconds), append(peaks, mib)
		if run == 0 {
			verify(ctx, t, connect(t, proxy.Etcd), count)
		}
		proxy.Stop()
	}
	t.Logf("%d keys: starts of %.2f s, with peaks of %.0f MiB", count, times, peaks)
	slices.Sort(times)
	slices.Sort(peaks)
	return times[starts/2], peaks[starts/2]
}

func TestStartAndMemoryGrowNoFasterThanTheKeys(t *testing.T) {
	ctx, ledger := begin(t, 30*time.Minute)
	fill(ctx, t, ledger, 0, fewKeys)
	fewSeconds, fewMiB := measure(ctx, t, ledger, fewKeys)
	fill(ctx, t, ledger, fewKeys, manyKeys)
	manySeconds, manyMiB := measure(ctx, t, ledger, manyKeys)
	report := t.Logf
	if manySeconds > mostTimes*fewSeconds || manyMiB > mostTimes*fewMiB {
		report = t.Errorf
	}
	report("ten times the keys take %.1f times the time and %.1f times the memory; the limit is %d",
		manySeconds/fewSeconds, manyMiB/fewMiB, mostTimes)
}
