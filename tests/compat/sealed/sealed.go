package main

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ed25519"
	"crypto/hpke"
	"crypto/rand"
	"errors"
	"slices"
)

const (
	maxReaders    = 32
	maxValueBytes = 16 << 20
	wrapBytes     = 1168
	paddedTo      = 256
)

// place is where a value is sealed. Kind is "key" or "topic".
type place struct {
	Ledger hexBytes
	Kind   string
	Name   hexBytes
}

func (p place) context(author []byte) []byte {
	return join(p.Ledger, []byte{map[string]byte{"key": 1, "topic": 2}[p.Kind]}, short(p.Name), author)
}

type opened struct {
	Value      hexBytes `json:"value"`
	Author     hexBytes `json:"author"`
	Commitment hexBytes `json:"commitment"`
}

// envelope is a stored value whose signature is valid. Its box is empty if it is detached.
type envelope struct{ author, context, commitment, boxHash, box []byte }

func (e envelope) info() []byte { return hash(tag("sealed-key"), e.context, e.commitment) }

func (e envelope) signedBytes() []byte {
	detached := []byte{0}
	if len(e.box) == 0 {
		detached[0] = 1
	}
	return join(tag("sealed"), e.context, e.commitment, e.boxHash, detached)
}

func commit(salt, context, value []byte) []byte {
	return hash(tag("sealed-value"), salt, context, long(value))
}

func pad(salt, value []byte) []byte {
	plain := join(salt, long(value))
	return join(plain, make([]byte, (paddedTo-len(plain)%paddedTo)%paddedTo))
}

func gcm(key []byte) cipher.AEAD { return must(cipher.NewGCM(must(aes.NewCipher(key)))) }

func readerKey(public []byte) (hpke.PublicKey, error) {
	key, err := hpke.MLKEM768X25519().NewPublicKey(public)
	if err == nil && smallOnCurve25519(public[len(public)-32:]) {
		return nil, errors.New("the X25519 half has small order")
	}
	return key, err
}

// seal returns what the ledger stores. The box is part of that, and never detached.
func seal(at place, author ed25519.PrivateKey, value []byte, readers []hexBytes) ([]byte, error) {
	salt, key := make([]byte, 32), make([]byte, 32)
	rand.Read(salt)
	rand.Read(key)
	e := envelope{author: author.Public().(ed25519.PublicKey)}
	e.context = at.context(e.author)
	e.commitment = commit(salt, e.context, value)
	var wraps [][]byte
	for _, public := range readers {
		reader, err := readerKey(public)
		if err != nil {
			return nil, err
		}
		wraps = append(wraps, must(hpke.Seal(reader, hpke.HKDFSHA256(), hpke.AES256GCM(), e.info(), key)))
	}
	slices.SortFunc(wraps, bytes.Compare)
	e.box = join(u32(len(wraps)), join(wraps...), gcm(key).Seal(nil, e.commitment[:12], pad(salt, value), nil))
	e.boxHash = hash(e.box)
	return join(tag("sealed"), e.author, e.commitment, e.boxHash, ed25519.Sign(author, e.signedBytes()), e.box), nil
}

func verifyEnvelope(at place, stored []byte) (e envelope, err error) {
	f := fields{rest: stored}
	f.expect(tag("sealed"))
	e.author, e.commitment, e.boxHash = f.take(32), f.take(32), f.take(32)
	signature := f.take(64)
	e.context, e.box = at.context(e.author), f.rest
	switch {
	case f.failed:
		err = errors.New("the value is not sealed")
	case !verifyStrict(e.author, e.signedBytes(), signature):
		err = errors.New("the author's signature is not valid")
	case len(e.box) > 0 && !bytes.Equal(hash(e.box), e.boxHash):
		err = errors.New("the stored box has another hash")
	}
	return e, err
}

func splitBox(box []byte) (wraps [][]byte, body []byte, err error) {
	f := fields{rest: box}
	count := f.number(4)
	if count < 1 || count > maxReaders {
		return nil, nil, errors.New("the box has a wrong number of wraps")
	}
	for at := range count {
		wraps = append(wraps, f.take(wrapBytes))
		if f.failed || at > 0 && bytes.Compare(wraps[at-1], wraps[at]) >= 0 {
			return nil, nil, errors.New("the wraps are cut short, or do not ascend")
		}
	}
	if len(f.rest) < paddedTo || len(f.rest)%paddedTo != 16 {
		return nil, nil, errors.New("the body has a wrong length")
	}
	return wraps, f.rest, nil
}

func unwrap(wraps [][]byte, secrets []hexBytes, info []byte) ([]byte, error) {
	for _, wrap := range wraps {
		for _, secret := range secrets {
			own, err := hpke.MLKEM768X25519().NewPrivateKey(secret)
			if err != nil {
				return nil, err
			}
			if key, err := hpke.Open(own, hpke.HKDFSHA256(), hpke.AES256GCM(), info, wrap); err == nil {
				return key, nil
			}
		}
	}
	return nil, errors.New("no key opens a wrap")
}

func open(at place, stored, box []byte, secrets []hexBytes) (*opened, error) {
	e, err := verifyEnvelope(at, stored)
	if err != nil {
		return nil, err
	}
	if len(e.box) > 0 {
		box = e.box
	} else if !bytes.Equal(hash(box), e.boxHash) {
		return nil, errors.New("the detached box is missing, or has another hash")
	}
	wraps, body, err := splitBox(box)
	if err != nil {
		return nil, err
	}
	key, err := unwrap(wraps, secrets, e.info())
	if err != nil {
		return nil, err
	}
	plain, err := gcm(key).Open(nil, e.commitment[:12], body, nil)
	if err != nil {
		return nil, err
	}
	f := fields{rest: plain}
	salt, value := f.take(32), f.long()
	if f.failed || len(value) > maxValueBytes || !bytes.Equal(pad(salt, value), plain) {
		return nil, errors.New("the value has a wrong length or padding")
	}
	if !bytes.Equal(commit(salt, e.context, value), e.commitment) {
		return nil, errors.New("the value does not give the commitment")
	}
	return &opened{value, e.author, e.commitment}, nil
}
