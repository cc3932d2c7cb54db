package main

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/big"
	"slices"
)

// hexBytes are bytes that JSON has in hex.
type hexBytes []byte

func (h hexBytes) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, h), nil }

func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.AppendDecode([]byte{}, text)
	return err
}

func join(parts ...[]byte) []byte { return bytes.Join(parts, nil) }
func tag(name string) []byte      { return []byte("quorate/" + name + "/v1\x00") }
func u16(number int) []byte       { return binary.BigEndian.AppendUint16(nil, uint16(number)) }
func u32(number int) []byte       { return binary.BigEndian.AppendUint32(nil, uint32(number)) }
func u64(number uint64) []byte    { return binary.BigEndian.AppendUint64(nil, number) }
func short(data []byte) []byte    { return join(u16(len(data)), data) }
func long(data []byte) []byte     { return join(u32(len(data)), data) }

func hash(parts ...[]byte) []byte {
	sum := sha256.Sum256(join(parts...))
	return sum[:]
}

// fields reads a layout. Once it has failed, all further fields are empty.
type fields struct {
	rest   []byte
	failed bool
}

func (f *fields) take(length int) (found []byte) {
	if f.failed = f.failed || length > len(f.rest); !f.failed {
		found, f.rest = f.rest[:length], f.rest[length:]
	}
	return found
}

func (f *fields) number(length int) (found int) {
	for _, digit := range f.take(length) {
		found = found<<8 | int(digit)
	}
	return found
}

func (f *fields) expect(start []byte) { f.failed = !bytes.Equal(f.take(len(start)), start) || f.failed }
func (f *fields) short() []byte       { return f.take(f.number(2)) }
func (f *fields) long() []byte        { return f.take(f.number(4)) }
func (f *fields) ended() bool         { return !f.failed && len(f.rest) == 0 }

// smallOnCurve25519 uses that X25519 gives zero, and so an error, exactly for points of small order.
func smallOnCurve25519(u []byte) bool {
	point, err := ecdh.X25519().NewPublicKey(u)
	if err == nil {
		_, err = must(ecdh.X25519().GenerateKey(rand.Reader)).ECDH(point)
	}
	return err != nil
}

// smallOnEd25519 maps the point to Curve25519, where u = (1 + y) / (1 - y).
func smallOnEd25519(point []byte) bool {
	one := big.NewInt(1)
	p := new(big.Int).Sub(new(big.Int).Lsh(one, 255), big.NewInt(19))
	digits := slices.Clone(point)
	slices.Reverse(digits)
	digits[0] &= 0x7f
	y := new(big.Int).SetBytes(digits)
	u := new(big.Int).ModInverse(new(big.Int).Sub(one, y), p)
	if u == nil {
		return true
	}
	u.Mul(u, y.Add(y, one)).Mod(u, p).FillBytes(digits)
	slices.Reverse(digits)
	return smallOnCurve25519(digits)
}

// verifyStrict adds to Go's verifier what the strict rule demands of the key and of R.
func verifyStrict(key, message, signature []byte) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, message, signature) &&
		!smallOnEd25519(key) && !smallOnEd25519(signature[:32])
}

// must is for calls whose arguments rule out an error.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
