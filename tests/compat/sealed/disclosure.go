package main

import (
	"bytes"
	"errors"
)

// The types of the operations of kv.
const (
	opPut = 1 + iota
	opDelete
	opGet
	opCas
	opPutIfAbsent
	opAppend
	opAcquire
	opRelease
	opGuard
	opHolder
	opExpire
)

// operation has in stored what it has written, or for a get what it has returned.
type operation struct {
	kind         int
	name, stored []byte
}

func operationsOf(transaction committed) (found []operation, err error) {
	in, out := fields{rest: transaction.payload}, fields{rest: transaction.output}
	count := in.number(4)
	out.expect(u32(count))
	for len(found) < count && !in.failed {
		one := operation{kind: in.number(1), name: in.short()}
		switch one.kind {
		case opCas:
			if in.number(1) == 1 {
				in.long()
			}
			one.stored = in.long()
		case opPut, opPutIfAbsent, opAppend:
			one.stored = in.long()
		case opAcquire:
			in.take(16 + 8)
			in.short()
		case opRelease:
			in.take(16)
		case opGuard, opExpire:
			in.take(8)
		case opDelete, opGet, opHolder:
		default:
			in.failed = true
		}
		if value := outputValue(&out); one.kind == opGet {
			one.stored = value
		}
		found = append(found, one)
	}
	if !in.ended() || !out.ended() {
		return nil, errors.New("the operations or their outputs are malformed")
	}
	return found, nil
}

// outputValue reads one output, and returns its value if it has one.
func outputValue(out *fields) []byte {
	switch out.number(1) {
	case 0:
		out.take(1)
	case 2:
		out.take(8 + 4)
		return out.long()
	case 3:
		out.take(8)
	case 5:
		out.take(8 + 32 + 16 + 8)
		out.short()
	case 1, 4:
	default:
		out.failed = true
	}
	return nil
}

type disclosure struct {
	Schema      string
	Receipt     receipt
	Operation   uint32
	Salt, Value hexBytes
}

type disclosed struct {
	Kind   string   `json:"kind"`
	Name   string   `json:"name"`
	Value  hexBytes `json:"value"`
	Author hexBytes `json:"author"`
	Sender hexBytes `json:"sender"`
	Height uint64   `json:"height"`
	Read   bool     `json:"read"`
}

func (d disclosure) verify(g genesis) (*disclosed, error) {
	transaction, err := d.Receipt.verify(g)
	if err != nil {
		return nil, err
	}
	if d.Schema != "quorate.disclosure.v1" || string(transaction.application) != "kv" {
		return nil, errors.New("this is no disclosure of a transaction of kv")
	}
	operations, err := operationsOf(transaction)
	if err != nil {
		return nil, err
	}
	if int(d.Operation) >= len(operations) {
		return nil, errors.New("there is no such operation")
	}
	chosen := operations[d.Operation]
	at := place{g.Ledger, "key", chosen.name}
	if chosen.kind == opAppend {
		at.Kind = "topic"
	}
	for index, other := range operations {
		writes := other.kind == opPut || other.kind == opCas || other.kind == opPutIfAbsent || other.kind == opDelete
		if at.Kind == "key" && index != int(d.Operation) && writes && bytes.Equal(other.name, at.Name) {
			return nil, errors.New("another operation sets or deletes the key")
		}
	}
	e, err := verifyEnvelope(at, chosen.stored)
	if err != nil {
		return nil, err
	}
	if len(d.Salt) != 32 || !bytes.Equal(commit(d.Salt, e.context, d.Value), e.commitment) {
		return nil, errors.New("the salt and the value do not give the commitment")
	}
	height := d.Receipt.Header.Height
	return &disclosed{at.Kind, string(at.Name), d.Value, e.author, transaction.sender, height, chosen.kind == opGet}, nil
}
