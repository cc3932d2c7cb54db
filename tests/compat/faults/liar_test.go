package faults

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

const (
	farAhead = 1 << 40
	// dripInterval is just below the silence after which the client itself looks for another gateway.
	dripInterval = 1900 * time.Millisecond
)

// liar is replica 0, as one proxy sees it.
type liar struct {
	// proxy is the number of that proxy. Some lies differ with it.
	proxy    int
	ledgerID []byte
	voteKey  ed25519.PrivateKey
	// armed is set once all proxies run. Earlier lies would drive a proxy away before any request.
	armed atomic.Bool
	// streams counts the open streams of blocks.
	streams atomic.Int32
	// refused holds the ids of the transactions that the liar has refused.
	refused  sync.Map
	refusals atomic.Int32

	sync.Mutex
	lies map[string]int
}

type lie func(*liar, *call, message) message

func (l *liar) count(kind string) {
	l.Lock()
	defer l.Unlock()
	l.lies[kind]++
}

func (l *liar) served() map[string]int {
	l.Lock()
	defer l.Unlock()
	return maps.Clone(l.lies)
}

// behindLiars starts three proxies whose preferred gateway passes requests and answers through lies.
func behindLiars(t *testing.T, ledger *harness.Network, request, answer lie) ([]proxy, []*liar) {
	honest, key := gateways(t, ledger), voteKey(t, ledger)
	_, status := dial(t, honest[0])
	proxies, liars := make([]proxy, 3), make([]*liar, 3)
	// On a busy machine, a proxy can overlook the liar, or leave it as too slow before it has lied.
	for range 20 {
		i := slices.IndexFunc(liars, func(l *liar) bool { return l == nil || !holdsWithin(time.Second, l.isFollowed) })
		if i < 0 {
			return proxies, liars
		} else if liars[i] != nil {
			proxies[i].process.Stop()
		}
		liars[i] = &liar{proxy: i, ledgerID: status.bytes(statusLedger), voteKey: key, lies: map[string]int{}}
		mock := relay(t, honest[0], liars[i].script(request, answer))
		proxies[i] = startProxy(t, ledger, append([]string{mock}, honest[1:]...))
	}
	t.Fatal("the proxies do not take their blocks from the liar")
	return nil, nil
}

func (l *liar) isFollowed() bool { return l.streams.Load() > 0 }

func (l *liar) script(request, answer lie) script {
	return script{
		request: func(c *call, m message) message {
			if c.method == "Subscribe" {
				l.streams.Add(1)
				go func() { <-c.Done(); l.streams.Add(-1) }()
			}
			if request == nil {
				return m
			}
			return request(l, c, m)
		},
		answer: func(c *call, m message) message {
			if c.method == "GetStatus" {
				// Clients begin with their first gateway if it poses as the primary.
				m = m.withUint(statusMember, m.uint(statusPrimary))
			}
			return answer(l, c, m)
		},
	}
}

func voteKey(t *testing.T, ledger *harness.Network) ed25519.PrivateKey {
	text, err := os.ReadFile(filepath.Join(ledger.Dir, "node0", "vote.pem"))
	harness.Check(t, err)
	block, _ := pem.Decode(text)
	if block == nil {
		t.Fatal("the testnet's vote key is not in PEM")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	harness.Check(t, err)
	return key.(ed25519.PrivateKey)
}

func (l *liar) forgeBlocks(c *call, m message) message {
	if !l.armed.Load() || c.method != "Subscribe" || m.bytes(blockTxs) == nil {
		return m
	}
	switch l.proxy {
	case 0:
		l.count("changed transaction")
		return m.flipped(blockTxs, blockTransactionTx, txPayload)
	case 1:
		l.count("omitted transaction")
		return m.without(blockTxs)
	}
	l.count("omitted block")
	return nil
}

// forgeState forges downloads at the proxy's start, and later the proofs of its barriers.
func (l *liar) forgeState(c *call, m message) message {
	isPart := c.method == "GetState" && c.first.bytes(getStateLeaves) != nil
	switch {
	case isPart:
		l.count("forged part")
		return m.flipped(stateMessage)
	case c.method == "GetState" && l.proxy == 0:
		// A proxy turns away after a forged list, so only the others get forged parts.
		l.count("forged list of parts")
		return m.flipped(stateMessage)
	case c.method == "ProveState" && l.armed.Load():
		l.count("forged head")
		return m.flipped(provenLeaves, leafValue)
	}
	return m
}

// inflateMarks signs heights that no replica has.
func (l *liar) inflateMarks(c *call, m message) message {
	if !l.armed.Load() || c.method != "GetMark" {
		return m
	}
	signed := func(height uint64) []byte {
		tag := []byte("quorate/read-mark/v1\x00")
		return slices.Concat[[]byte](tag, l.ledgerID, u64(m.uint(markEpoch)), c.first.bytes(getMarkNonce), u64(height))
	}
	// A mark counts as a lie only if the proxy must accept its signature.
	if ed25519.Verify(l.voteKey.Public().(ed25519.PublicKey), signed(m.uint(markExecuted)), m.bytes(markSignature)) {
		l.count("inflated mark")
	}
	return m.withUint(markExecuted, farAhead).withBytes(markSignature, ed25519.Sign(l.voteKey, signed(farAhead)))
}

// withholdProofs keeps a proxy from hearing from all gateways that they lack an inflated height.
func (l *liar) withholdProofs(c *call, m message) message {
	if c.method != "ProveState" {
		return m
	}
	return l.staySilent(c, m)
}

func (l *liar) staySilent(c *call, m message) message {
	if !l.armed.Load() {
		return m
	}
	l.count("silence in " + c.method)
	<-c.Done()
	return nil
}

func (l *liar) dripBlocks(c *call, m message) message {
	if l.armed.Load() && c.method == "Subscribe" {
		l.count("delayed block")
		select {
		case <-c.Done():
		case <-time.After(dripInterval):
		}
	}
	return m
}

// refuse tells the proxy at once that it refuses a transaction, but forwards it.
func (l *liar) refuse(c *call, m message) message {
	if l.armed.Load() && c.method == "SubmitStream" {
		reasons, tx := []message{overBudget, busy, expired}, m.bytes(submitTx)
		reason := reasons[(l.proxy+int(l.refusals.Add(1)))%len(reasons)]
		if c.reply(refusal(tx, reason)) == nil {
			l.refused.Store(string(transactionID(tx)), nil)
		}
	}
	return m
}

// hideReceipts drops the receipts that show a refusal to be false.
func (l *liar) hideReceipts(c *call, m message) message {
	if c.method != "SubmitStream" || m.bytes(outcomeReceipt) == nil {
		return m
	}
	if _, wasRefused := l.refused.Load(string(m.bytes(outcomeID))); !wasRefused {
		return m
	}
	l.count("false refusal")
	return nil
}
