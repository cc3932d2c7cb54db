package main

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"math/bits"
)

// genesis is the part of the genesis that a verifier needs in the first epoch of a ledger without a standby.
type genesis struct {
	Ledger  hexBytes
	Faults  int
	Members []struct {
		Name            string
		Vote, Transport hexBytes
	}
}

func (g genesis) membersHash() []byte {
	data := join(tag("members"), g.Ledger, u64(0), u16(g.Faults), u16(len(g.Members)))
	for _, member := range g.Members {
		data = join(data, short([]byte(member.Name)), member.Vote, member.Transport, []byte{0})
	}
	return hash(data)
}

type header struct {
	Ledger, Parent   hexBytes
	Epoch, Height    uint64
	Time             uint64   `json:"time_ms"`
	BatchDigest      hexBytes `json:"batch_digest"`
	TransactionsRoot hexBytes `json:"transactions_root"`
	ResultsRoot      hexBytes `json:"results_root"`
	StateRoot        hexBytes `json:"state_root"`
	MembersHash      hexBytes `json:"members_hash"`
	TransactionCount int      `json:"transaction_count"`
}

func (h header) hash() []byte {
	return hash(tag("header"), h.Ledger, u64(h.Epoch), u64(h.Height), h.Parent, u64(h.Time), h.BatchDigest,
		h.TransactionsRoot, h.ResultsRoot, h.StateRoot, h.MembersHash, u32(h.TransactionCount))
}

type receipt struct {
	Schema                         string
	Transaction, Signature, Result hexBytes
	Index                          int
	TransactionPath                []hexBytes `json:"transaction_path"`
	ResultPath                     []hexBytes `json:"result_path"`
	Header                         header
	Links                          []header
	Certificate                    struct {
		Kind       string
		Signatures []struct {
			Member    uint16
			Signature hexBytes
		}
	}
}

// committed is a transaction that has committed, with its output.
type committed struct{ sender, application, payload, output []byte }

func (r receipt) verify(g genesis) (found committed, err error) {
	if err := r.verifyHeader(g); err != nil {
		return found, err
	}
	sent, result, id := fields{rest: r.Transaction}, fields{rest: r.Result}, hash(r.Transaction)
	sent.expect(join(tag("tx"), g.Ledger))
	found.sender = sent.take(32)
	sent.take(3 * 8)
	found.application, found.payload = sent.short(), sent.long()
	result.expect(join(id, []byte{0}))
	found.output = result.long()
	switch {
	// Go refuses a few signatures that ZIP-215 accepts, but no SDK makes those.
	case !sent.ended() || !ed25519.Verify(found.sender, r.Transaction, r.Signature):
		err = errors.New("the transaction is not signed for this ledger")
	case !r.leadsTo(r.Header.TransactionsRoot, join(id, r.Signature), r.TransactionPath):
		err = errors.New("the transaction is not in the block")
	case !r.leadsTo(r.Header.ResultsRoot, r.Result, r.ResultPath):
		err = errors.New("the result is not in the block")
	case !result.ended():
		err = errors.New("the transaction has not committed")
	}
	return found, err
}

func (r receipt) verifyHeader(g genesis) error {
	last := r.Header
	if r.Schema != "quorate.receipt.v1" || !bytes.Equal(last.Ledger, g.Ledger) || last.Epoch != 0 ||
		!bytes.Equal(last.MembersHash, g.membersHash()) {
		return errors.New("this is no receipt of the ledger's first epoch")
	}
	for _, link := range r.Links {
		if !bytes.Equal(link.Parent, last.hash()) {
			return errors.New("the links are no chain")
		}
		last = link
	}
	kind, signers := r.Certificate.Kind, map[uint16]bool{}
	statement := join(tag(kind), g.Ledger, u64(0), u64(last.Height), last.hash())
	for _, one := range r.Certificate.Signatures {
		if int(one.Member) < len(g.Members) && verifyStrict(g.Members[one.Member].Vote, statement, one.Signature) {
			signers[one.Member] = true
		}
	}
	if kind != "attest" && kind != "checkpoint" || 2*len(signers) <= len(g.Members)+g.Faults {
		return errors.New("no quorum has certified the block")
	}
	return nil
}

func (r receipt) leadsTo(root, leaf []byte, path []hexBytes) bool {
	count := r.Header.TransactionCount
	tree := treeHash(leaf, r.Index, count, path)
	return 0 <= r.Index && r.Index < count && tree != nil && bytes.Equal(hash(tag("merkle"), u32(count), tree), root)
}

// treeHash is nil if the path has a wrong length.
func treeHash(leaf []byte, index, count int, path []hexBytes) []byte {
	if count == 1 && len(path) == 0 {
		return hash([]byte{0}, leaf)
	} else if count <= 1 || len(path) == 0 {
		return nil
	}
	split, below, sibling := 1<<(bits.Len(uint(count-1))-1), path[:len(path)-1], path[len(path)-1]
	var left, right []byte
	if index < split {
		left, right = treeHash(leaf, index, split, below), sibling
	} else {
		left, right = sibling, treeHash(leaf, index-split, count-split, below)
	}
	if len(left) != 32 || len(right) != 32 {
		return nil
	}
	return hash([]byte{1}, left, right)
}
