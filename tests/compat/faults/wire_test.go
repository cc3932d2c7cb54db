package faults

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// message is an encoded message of proto/quorate/v1/ledger.proto.
type message []byte

// split returns the encoded value of the last field `number`, and the message without that field.
func (m message) split(number protowire.Number) (value []byte, rest message) {
	rest = m
	for at := 0; at < len(m); {
		found, _, length := protowire.ConsumeField(m[at:])
		if length < 0 {
			panic(protowire.ParseError(length))
		}
		if found == number {
			value, rest = m[at+protowire.SizeTag(number):at+length], slices.Concat(m[:at], m[at+length:])
		}
		at += length
	}
	return value, rest
}

func (m message) bytes(number protowire.Number) message {
	value, _ := m.split(number)
	content, _ := protowire.ConsumeBytes(value)
	return content
}

func (m message) uint(number protowire.Number) uint64 {
	value, _ := m.split(number)
	content, _ := protowire.ConsumeVarint(value)
	return content
}

func (m message) without(number protowire.Number) message {
	_, rest := m.split(number)
	return slices.Clip(rest)
}

func (m message) withBytes(number protowire.Number, value []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m.without(number), number, protowire.BytesType), value)
}

func (m message) withUint(number protowire.Number, value uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m.without(number), number, protowire.VarintType), value)
}

// flipped changes the last byte of the field that `path` leads to.
func (m message) flipped(path ...protowire.Number) message {
	if len(path) > 0 {
		return m.withBytes(path[0], m.bytes(path[0]).flipped(path[1:]...))
	}
	if len(m) == 0 {
		return message{1}
	}
	return append(slices.Clone(m[:len(m)-1]), m[len(m)-1]^1)
}

// Field numbers, named after their message and field.
const (
	submitTx                                              = 1
	txLedger, txSender, txSession, txNumber, txValidUntil = 1, 2, 3, 4, 5
	txApp, txPayload                                      = 6, 7
	outcomeID, outcomeReceipt, outcomeRefused             = 1, 2, 4
	refusedCode, refusedRetryAfter, refusedOverBudget     = 1, 2, 3
	blockTxs, blockTransactionTx                          = 4, 1
	provenLeaves, leafValue                               = 4, 1
	getStateLeaves, stateMessage                          = 2, 1
	getMarkNonce, markEpoch, markExecuted, markSignature  = 1, 2, 3, 4
	statusMember, statusLedger                            = 2, 3
	statusPrimary                                         = 9
)

func u64(value uint64) []byte { return binary.BigEndian.AppendUint64(nil, value) }

// transactionID follows docs/reference/formats.md.
func transactionID(tx message) []byte {
	app, payload := tx.bytes(txApp), tx.bytes(txPayload)
	id := sha256.Sum256(slices.Concat[[]byte](
		[]byte("quorate/tx/v1\x00"), tx.bytes(txLedger), tx.bytes(txSender),
		u64(tx.uint(txSession)), u64(tx.uint(txNumber)), u64(tx.uint(txValidUntil)),
		binary.BigEndian.AppendUint16(nil, uint16(len(app))), app,
		binary.BigEndian.AppendUint32(nil, uint32(len(payload))), payload))
	return id[:]
}

// refusal is the outcome with which a gateway refuses `tx` for `reason`.
func refusal(tx, reason message) message {
	return message{}.withBytes(outcomeID, transactionID(tx)).withBytes(outcomeRefused, reason)
}

var (
	busy       = message{}.withBytes(refusedCode, []byte("Q0502")).withUint(refusedRetryAfter, 60_000)
	overBudget = busy.withUint(refusedOverBudget, 1)
	expired    = message{}.withBytes(refusedCode, []byte("Q0405"))
)
