package etcd

import (
	"bytes"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// With the key of `settle`, these are at most twelve. Above that, etcd's sort reorders equal items.
var keys = []string{"\x00", "a", "a\x00", "a/1", "a/2", "b", "b/1", "c", "d", "\xff"}

// generator makes random requests, some of them invalid.
type generator struct {
	*rand.Rand
	revision, compacted int64
	// Whether the present request has a large value.
	hasLargeValue bool
}

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

func (g *generator) key() []byte {
	if g.IntN(150) == 0 {
		return nil
	}
	return []byte(keys[g.IntN(len(keys))])
}

// span is one key, or else a range that may be endless, empty or backwards.
func (g *generator) span(percent int) (key, end []byte) {
	key = g.key()
	if !g.chance(percent) {
		return key, nil
	}
	if g.chance(25) {
		return key, []byte{0}
	}
	end = g.key()
	if string(end) < string(key) && g.chance(85) {
		return end, key
	}
	return key, end
}

func (g *generator) value() []byte {
	return []byte([]string{"", "x", "y", "xy", "\x00\xff"}[g.IntN(5)])
}

// putValue is sometimes too long for one transaction. etcd takes 1.5 MiB in one request, in all its branches.
// Only two keys get such values, since a lease of the proxy holds no more.
func (g *generator) putValue(key string) []byte {
	if g.hasLargeValue || key != "a" && key != "b/1" || !g.chance(8) {
		return g.value()
	}
	g.hasLargeValue = true
	value := bytes.Repeat([]byte("v"), []int{262_000, 262_112, 262_113, 400_000, 1_500_000}[g.IntN(5)])
	for i := 0; i < len(value); i += 1_000 {
		value[i] = byte(g.IntN(256))
	}
	return value
}

var leaseIDs = []int64{1, 2, 3, 1 << 62}

func (g *generator) lease() int64 { return leaseIDs[g.IntN(len(leaseIDs))] }

// someRevision favours the edges of the history.
func (g *generator) someRevision() int64 {
	switch g.IntN(4) {
	case 0:
		return g.compacted + g.Int64N(3) - 1
	case 1:
		return g.revision + g.Int64N(3) - 1
	}
	return g.compacted + g.Int64N(g.revision-g.compacted+1)
}

func (g *generator) revisionOrZero(percent int) int64 {
	if g.chance(percent) {
		return g.someRevision()
	}
	return 0
}

func (g *generator) get() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Revision: g.revisionOrZero(25), Serializable: g.chance(20), KeysOnly: g.chance(15), CountOnly: g.chance(10),
		MinModRevision: g.revisionOrZero(8), MaxModRevision: g.revisionOrZero(8),
		MinCreateRevision: g.revisionOrZero(8), MaxCreateRevision: g.revisionOrZero(8),
	}
	r.Key, r.RangeEnd = g.span(75)
	if g.chance(40) {
		r.Limit = g.Int64N(5) - 1
	}
	if g.chance(50) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.IntN(3)), pb.RangeRequest_SortTarget(g.IntN(5))
	}
	return r
}

func (g *generator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), PrevKv: g.chance(50), IgnoreValue: g.chance(7), IgnoreLease: g.chance(7)}
	if !r.IgnoreValue || g.chance(10) {
		r.Value = g.putValue(string(r.Key))
	}
	if g.chance(25) {
		r.Lease = g.lease()
	}
	return r
}

func (g *generator) delete() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{PrevKv: g.chance(50)}
	r.Key, r.RangeEnd = g.span(25)
	return r
}

func (g *generator) compare() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(g.IntN(4)), Target: pb.Compare_CompareTarget(g.IntN(5))}
	c.Key, c.RangeEnd = g.span(25)
	operand := c.Target
	if g.chance(5) {
		operand = pb.Compare_CompareTarget(g.IntN(6))
	}
	switch operand {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: g.Int64N(4)}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.revisionOrZero(70)}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.revisionOrZero(70)}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: g.Int64N(4)}
	}
	return c
}

func (g *generator) txn(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{Success: g.operations(depth), Failure: g.operations(depth)}
	count := g.IntN(3)
	if g.chance(1) {
		count = 126 + g.IntN(4)
	}
	for range count {
		r.Compare = append(r.Compare, g.compare())
	}
	return r
}

func (g *generator) operations(depth int) (ops []*pb.RequestOp) {
	for range g.IntN(4) {
		op := &pb.RequestOp{}
		switch n := g.IntN(100); {
		case n < 35:
			op.Request = &pb.RequestOp_RequestPut{RequestPut: g.put()}
		case n < 50:
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.delete()}
		case n < 65 && depth > 0:
			op.Request = &pb.RequestOp_RequestTxn{RequestTxn: g.txn(depth - 1)}
		default:
			op.Request = &pb.RequestOp_RequestRange{RequestRange: g.get()}
		}
		ops = append(ops, op)
	}
	return ops
}

func (g *generator) watch() *pb.WatchCreateRequest {
	r := &pb.WatchCreateRequest{StartRevision: max(0, g.revisionOrZero(60)), PrevKv: g.chance(50)}
	r.Key, r.RangeEnd = g.span(75)
	for filter := range pb.WatchCreateRequest_FilterType(2) {
		if g.chance(15) {
			r.Filters = append(r.Filters, filter)
		}
	}
	return r
}

// request returns a request of a call that has one answer. No lease ends by itself during a test.
func (g *generator) request() any {
	switch n := g.IntN(100); {
	case n < 25:
		return g.put()
	case n < 48:
		return g.get()
	case n < 53:
		return g.delete()
	case n < 85:
		return g.txn(2)
	case n < 91:
		return &pb.LeaseGrantRequest{ID: g.lease(), TTL: []int64{3600, 7200, 9e9, 9e9 + 1}[g.IntN(4)]}
	case n < 93:
		return &pb.LeaseRevokeRequest{ID: g.lease()}
	case n < 95:
		return &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: g.chance(70)}
	case n < 97:
		return &pb.LeaseKeepAliveRequest{ID: g.lease()}
	case n < 98:
		return &pb.LeaseLeasesRequest{}
	}
	return &pb.CompactionRequest{Revision: g.someRevision(), Physical: true}
}

// hidesDeletion tells whether a txn has a deletion that etcd's search for duplicate keys can miss:
// one without an end, or in a nested txn. etcd may then change a key twice, which the proxy refuses.
func hidesDeletion(txn *pb.TxnRequest, nested bool) bool {
	return slices.ContainsFunc(slices.Concat(txn.Success, txn.Failure), func(op *pb.RequestOp) bool {
		if deletion := op.GetRequestDeleteRange(); deletion != nil {
			return nested || string(deletion.RangeEnd) == "\x00"
		}
		return op.GetRequestTxn() != nil && hidesDeletion(op.GetRequestTxn(), true)
	})
}
