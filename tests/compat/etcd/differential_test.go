package etcd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"quorate/tests/compat/harness"
)

func setting(t *testing.T, name string, fallback int) int {
	if os.Getenv(name) == "" {
		return fallback
	}
	number, err := strconv.Atoi(os.Getenv(name))
	harness.Check(t, err)
	return number
}

// The proxy and a real etcd 3.6 get the same random requests. COMPAT_SEEDS and COMPAT_REQUESTS set
// the size, and COMPAT_FIRST_SEED the start.
func TestAnswersErrorsAndEventsEqualEtcds(t *testing.T) {
	first := setting(t, "COMPAT_FIRST_SEED", 1)
	// A seed mostly waits for answers, but it needs a ledger and an etcd of its own.
	running := make(chan struct{}, 5)
	var group sync.WaitGroup
	for seed := first; seed < first+setting(t, "COMPAT_SEEDS", 2); seed++ {
		running <- struct{}{}
		group.Go(func() {
			defer func() { <-running }()
			t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { compareWithEtcd(t, seed) })
		})
	}
	group.Wait()
}

func compareWithEtcd(t *testing.T, seed int) {
	addresses, _ := servers(t, 1)
	c := &comparison{
		t:         t,
		generator: generator{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), revision: 1},
		ours:      connect(t, addresses[0]).ActiveConnection(),
		theirs:    connect(t, realEtcd(t)).ActiveConnection(),
	}
	c.run(setting(t, "COMPAT_REQUESTS", 500))
}

type comparison struct {
	generator
	t                               *testing.T
	ours, theirs                    *grpc.ClientConn
	watches                         []watchPair
	step, refusals, skipped, events int
}

type watchPair struct {
	request      *pb.WatchCreateRequest
	ours, theirs *watch
}

func (c *comparison) run(requests int) {
	for c.step = range requests {
		if c.chance(4) {
			r := c.watch()
			c.watches = append(c.watches, watchPair{r, startWatch(c.t, c.ours, r), startWatch(c.t, c.theirs, r)})
		}
		c.hasLargeValue = false
		request := c.request()
		// What a watch gets would otherwise depend on its race with the compaction.
		if _, compacts := request.(*pb.CompactionRequest); compacts {
			c.settle()
		}
		c.both(request)
	}
	c.settle()
	c.both(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	c.t.Logf("%d requests, %d refused, %d not sent to etcd; %d revisions, %d events",
		requests, c.refusals, c.skipped, c.revision, c.events)
	if requests >= 500 && (c.refusals == 0 || c.events == 0 || c.skipped > requests/20) {
		c.t.Error("the requests covered too little")
	}
}

func (c *comparison) both(request any) {
	ours, ourError := call(c.ours, request)
	txn, isTxn := request.(*pb.TxnRequest)
	if isTxn && errors.Is(ourError, rpctypes.ErrGRPCDuplicateKey) && hidesDeletion(txn, false) {
		c.skipped++
		return
	}
	theirs, theirError := call(c.theirs, request)
	got, want := describe(ours, ourError), describe(theirs, theirError)
	if got != want {
		c.t.Errorf("step %d, revision %d, compacted %d: %T %v\nproxy: %s\netcd:  %s",
			c.step, c.revision, c.compacted, request, request, got, want)
		if (ourError == nil) != (theirError == nil) {
			c.t.FailNow()
		}
	}
	if theirError != nil {
		c.refusals++
		return
	}
	c.revision = max(c.revision, theirs.GetHeader().GetRevision())
	if compaction, ok := request.(*pb.CompactionRequest); ok {
		c.compacted = max(0, compaction.Revision)
	}
}

// settle compares all that the watches have reported so far, and ends the oldest ones.
func (c *comparison) settle() {
	// A watch reports no progress before its first revision exists.
	c.both(&pb.PutRequest{Key: []byte("settle")})
	var open []watchPair
	for i, pair := range c.watches {
		got := pair.ours.drain(c.t, c.revision, nil)
		want := pair.theirs.drain(c.t, c.revision, got)
		if !slices.Equal(got, want) {
			c.t.Fatalf("step %d, compacted %d: watch %v\nproxy: %q\netcd:  %q", c.step, c.compacted, pair.request, got, want)
		}
		c.events += len(want)
		if pair.theirs.ended || i < len(c.watches)-6 {
			pair.ours.cancel()
			pair.theirs.cancel()
		} else {
			open = append(open, pair)
		}
	}
	c.watches = open
}

type answer interface{ GetHeader() *pb.ResponseHeader }

var anySize = grpc.MaxCallRecvMsgSize(1 << 30)

func call(connection *grpc.ClientConn, request any) (answer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	kv, leases := pb.NewKVClient(connection), pb.NewLeaseClient(connection)
	switch r := request.(type) {
	case *pb.RangeRequest:
		return kv.Range(ctx, r, anySize)
	case *pb.PutRequest:
		return kv.Put(ctx, r)
	case *pb.DeleteRangeRequest:
		return kv.DeleteRange(ctx, r, anySize)
	case *pb.TxnRequest:
		return kv.Txn(ctx, r, anySize)
	case *pb.CompactionRequest:
		return kv.Compact(ctx, r)
	case *pb.LeaseGrantRequest:
		return leases.LeaseGrant(ctx, r)
	case *pb.LeaseRevokeRequest:
		return leases.LeaseRevoke(ctx, r)
	case *pb.LeaseTimeToLiveRequest:
		return leases.LeaseTimeToLive(ctx, r)
	case *pb.LeaseLeasesRequest:
		return leases.LeaseLeases(ctx, r)
	case *pb.LeaseKeepAliveRequest:
		stream, err := leases.LeaseKeepAlive(ctx)
		if err == nil {
			err = stream.Send(r)
		}
		if err != nil {
			return nil, err
		}
		return stream.Recv()
	}
	panic(fmt.Sprintf("no call takes a %T", request))
}

// describe prints an answer without what may differ: ids, terms, remaining TTLs and undefined orders.
func describe(response answer, err error) string {
	if err != nil {
		return err.Error()
	}
	if header := response.GetHeader(); header != nil {
		*header = pb.ResponseHeader{Revision: header.Revision}
	}
	switch r := response.(type) {
	case *pb.LeaseTimeToLiveResponse:
		r.TTL = min(r.TTL, 1)
		slices.SortFunc(r.Keys, bytes.Compare)
	case *pb.LeaseKeepAliveResponse:
		r.TTL = min(r.TTL, 1)
	case *pb.LeaseLeasesResponse:
		// The lease that held the pieces of a large value ends a moment after the write.
		r.Leases = slices.DeleteFunc(r.Leases, func(lease *pb.LeaseStatus) bool { return !slices.Contains(leaseIDs, lease.ID) })
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	text := fmt.Sprint(response)
	if len(text) > 10_000 {
		return fmt.Sprintf("%.2000s... with the hash %x", text, sha256.Sum256([]byte(text)))
	}
	return text
}

// watch is one watch on a stream of its own.
type watch struct {
	stream    pb.Watch_WatchClient
	responses chan *pb.WatchResponse
	cancel    func()
	seen      []string
	ended     bool
}

func startWatch(t *testing.T, connection *grpc.ClientConn, request *pb.WatchCreateRequest) *watch {
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := pb.NewWatchClient(connection).Watch(ctx, anySize)
	w := &watch{stream: stream, responses: make(chan *pb.WatchResponse), cancel: cancel}
	harness.Check(t, err)
	harness.Check(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}))
	defer time.AfterFunc(patience, cancel).Stop()
	created, err := stream.Recv()
	harness.Check(t, err)
	w.seen, w.ended = []string{describe(created, nil)}, created.Canceled
	go func() {
		for {
			response, err := stream.Recv()
			if err != nil {
				response = &pb.WatchResponse{Canceled: true, CancelReason: err.Error()}
			}
			select {
			case w.responses <- response:
			case <-ctx.Done():
				return
			}
		}
	}()
	return w
}

// drain returns what the watch has reported since the last call, up to its progress to `revision`.
// etcd 3.4 reports progress too early, so this also waits for as many reports as `expected` has.
func (w *watch) drain(t *testing.T, revision int64, expected []string) []string {
	seen, deadline := w.seen, time.After(patience)
	w.seen = nil
	// etcd ignores a request for progress while the watch is behind.
	again := time.NewTicker(10 * time.Millisecond)
	defer again.Stop()
	for !w.ended {
		select {
		case <-again.C:
			ask := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
			harness.Check(t, w.stream.Send(&pb.WatchRequest{RequestUnion: ask}))
		case response := <-w.responses:
			for _, event := range response.Events {
				seen = append(seen, event.String())
			}
			if w.ended = response.Canceled; w.ended {
				seen = append(seen, describe(response, nil))
			} else if len(response.Events) == 0 && response.Header.Revision >= revision && len(seen) >= len(expected) {
				return seen
			}
		case <-deadline:
			t.Fatalf("a watch did not reach revision %d; it reported %q, not %q", revision, seen, expected)
		}
	}
	return seen
}
