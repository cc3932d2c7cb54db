package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorate/tests/compat/harness"
)

// isProbe recognises the bundle by which a proxy sees that writes commit. Apart from zeros, it has only
// the kinds of the bundle and of two empty txns.
func isProbe(tx message) bool {
	return bytes.Equal(bytes.ReplaceAll(tx.bytes(txPayload), []byte{0}, nil), []byte{1, 1, 1})
}

// trap catches a proxy's submissions on their way to all gateways.
type trap struct {
	// reason is the refusal with which the gateways answer. If it is nil, they do not answer.
	reason message
	isSet  atomic.Bool
	// sparesProbes lets the proxy believe that its writes commit.
	sparesProbes atomic.Bool
	// passed holds the transactions that the gateways got before. A repetition of one is not caught.
	passed sync.Map
	// caught gets the first transaction that the gateways do not forward.
	caught chan message
}

// behindTrap starts a proxy, and sets a trap for its next transactions.
func behindTrap(t *testing.T, ledger *harness.Network, reason message, prepare func(proxy)) (proxy, *trap) {
	trap := &trap{reason: reason, caught: make(chan message, 1)}
	p := startProxy(t, ledger, relays(t, gateways(t, ledger), script{request: trap.request}))
	if prepare != nil {
		prepare(p)
	}
	trap.isSet.Store(true)
	return p, trap
}

func (trap *trap) request(c *call, m message) message {
	if c.method != "SubmitStream" {
		return m
	}
	tx := m.bytes(submitTx)
	isSpared := trap.sparesProbes.Load() && isProbe(tx)
	if _, hasPassed := trap.passed.Load(string(tx)); hasPassed || isSpared || !trap.isSet.Load() {
		trap.passed.Store(string(tx), nil)
		return m
	}
	select {
	case trap.caught <- tx:
	default:
	}
	if trap.reason != nil {
		c.reply(refusal(tx, trap.reason))
	}
	return nil
}

// deliver submits a caught transaction, and returns whether the ledger has executed it.
func deliver(t *testing.T, ledger *harness.Network, tx message) bool {
	const submitWait = 2
	replica, _ := dial(t, gateways(t, ledger)[0])
	request := message{}.withBytes(submitTx, tx).withUint(submitWait, 30_000)
	var outcome message
	harness.Check(t, replica.Invoke(harness.Within(t, patience), service+"SubmitAndWait", &request, &outcome))
	if !bytes.Equal(outcome.bytes(outcomeID), transactionID(tx)) {
		t.Fatal("the test computes wrong ids, so the proxy ignores its refusals")
	}
	return outcome.bytes(outcomeReceipt) != nil
}

func TestARenewalOvertakesALateRevocation(t *testing.T) {
	ledger, ctx := harness.Ledger(t), harness.Within(t, 2*patience)
	// This proxy can renew the lease, but its scope keeps it from ending the lease.
	renewer := startProxy(t, ledger, nil, "--scope", "other/*")
	var lease *clientv3.LeaseGrantResponse
	_, trap := behindTrap(t, ledger, nil, func(ender proxy) {
		var err error
		lease, err = ender.Grant(ctx, 5)
		harness.Check(t, err)
		_, err = ender.Put(ctx, "lock", "", clientv3.WithLease(lease.ID))
		harness.Check(t, err)
	})
	trap.sparesProbes.Store(true)
	revocation := receive(t, "the revocation", trap.caught)
	_, err := renewer.KeepAliveOnce(ctx, lease.ID)
	harness.Check(t, err)
	if !deliver(t, ledger, revocation) {
		t.Fatal("the revocation was not executed")
	}
	if renewer.version(t, "lock") != 1 {
		t.Fatal("a late revocation has ended a renewed lease")
	}
	trap.isSet.Store(false)
	eventually(t, "the lease ends without renewals", func() bool { return renewer.version(t, "lock") == 0 })
}

// Even f + 1 refusals prove nothing, since one of those gateways can be a liar that forwards the write.
func TestARefusedWriteHasAnUnknownOutcome(t *testing.T) {
	ledger := harness.Ledger(t)
	p, trap := behindTrap(t, ledger, overBudget, nil)
	_, err := p.Put(harness.Within(t, patience), "key", "")
	if !deliver(t, ledger, receive(t, "the write", trap.caught)) || p.version(t, "key") != 1 {
		t.Fatal("the write was not executed")
	}
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "budget") {
		t.Errorf("a write that took effect must get Unavailable with the gateways' reason, but got: %v", err)
	}
}

// A lost bundle leaves its number unused. The ledger refuses numbers that are a `session-window` above.
func TestALostBundleNeitherReturnsNorBlocksLaterOnes(t *testing.T) {
	ledger := harness.Ledger(t)
	p, trap := behindTrap(t, ledger, nil, nil)
	if _, err := p.Put(harness.Within(t, patience), "lost", ""); !errors.Is(err, rpctypes.ErrTimeout) {
		t.Fatalf("a lost write got: %v", err)
	}
	lost := receive(t, "the write", trap.caught)
	// The ledger's time may trail this machine's clock a little.
	end := time.UnixMilli(int64(lost.uint(txValidUntil))).Add(2 * time.Second)
	eventually(t, "the bundle has expired", func() bool { return time.Now().After(end) })
	if deliver(t, ledger, lost) {
		t.Fatal("an expired bundle was executed")
	}
	trap.isSet.Store(false)

	// The proxy keeps four bundles in flight, so few writes of four writers share a bundle.
	const writers = 4
	window, ctx := parameter(t, ledger, "session-window"), harness.Within(t, 5*patience)
	writes := window/writers + 16
	var done sync.WaitGroup
	for writer := range writers {
		done.Go(func() { rewrite(ctx, t, p, fmt.Sprint("later/", writer), writes) })
	}
	done.Wait()
	for p.metric(t, "bundles_total") < window+16 && !t.Failed() {
		rewrite(ctx, t, p, "more", 16)
	}
	for writer := range writers {
		if version := p.version(t, fmt.Sprint("later/", writer)); version != int64(writes) {
			t.Errorf("%d writes made version %d", writes, version)
		}
	}
	if p.version(t, "lost") != 0 {
		t.Error("the lost write took effect after it had expired")
	}
}

func rewrite(ctx context.Context, t *testing.T, through proxy, key string, times int) {
	for i := range times {
		if _, err := through.Put(ctx, key, ""); err != nil {
			t.Errorf("write %d of %s: %v", i, key, err)
			return
		}
	}
}
