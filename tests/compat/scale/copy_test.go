package scale

import (
	"os"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate/tests/compat/harness"
	"quorate/tests/compat/move"
)

// copyInAndOut times a copy from an etcd to a ledger, and one from there to another etcd. Each key has
// a creation revision of its own, and their order is not that of the names.
func copyInAndOut(t *testing.T, count int) (in, out float64) {
	ctx, ledger := begin(t, 40*time.Minute)
	from, source := move.Etcd(t, "http", t.TempDir(), "--unsafe-no-fsync")
	client := connect(t, from)
	inParallel(t, 256, count, func(number int) error {
		_, err := client.Put(ctx, key(number*7919%count), value(number))
		return err
	})
	proxy := ledger.Proxy(t).Etcd
	to, _ := move.Etcd(t, "http", t.TempDir())
	timed := func(from, to string) float64 {
		target, begun := connect(t, to), time.Now()
		move.Copy(t, "--repeat-revisions", "--loose-order", from, to)
		seconds := time.Since(begun).Seconds()
		all, err := target.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithCountOnly())
		harness.Check(t, err)
		if all.Count != int64(count) {
			t.Fatalf("the target has %d keys, not %d", all.Count, count)
		}
		return seconds
	}
	in = timed(from, proxy)
	source.Stop()
	out = timed(proxy, to)
	t.Logf("%d keys move in within %.1f s and %d bundles, and out within %.1f s",
		count, in, metric(t, proxy, "bundles_total"), out)
	return in, out
}

// COMPAT_KEYS replaces the million, for a trial of this test.
func TestACopyGrowsNoFasterThanTheKeys(t *testing.T) {
	const mostTimes = 15
	many := manyKeys
	if count, err := strconv.Atoi(os.Getenv("COMPAT_KEYS")); err == nil {
		many = count
	}
	var in, out [2]float64
	for at, count := range []int{many / 10, many} {
		t.Run(strconv.Itoa(count), func(t *testing.T) { in[at], out[at] = copyInAndOut(t, count) })
	}
	if in[0] == 0 || in[1] == 0 {
		t.Skip("a size was not measured")
	}
	report := t.Logf
	if in[1] > mostTimes*in[0] || out[1] > mostTimes*out[0] {
		report = t.Errorf
	}
	report("ten times the keys take %.1f times as long to move in, and %.1f times to move out; the limit is %d",
		in[1]/in[0], out[1]/out[0], mostTimes)
}
