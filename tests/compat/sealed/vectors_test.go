package main

import (
	"bytes"
	"crypto/hpke"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"os"
	"reflect"
	"testing"
)

type vectors struct {
	ReaderKeys []struct {
		Secret, Public hexBytes
		SecretPEM      string `json:"secret_pem"`
		PublicPEM      string `json:"public_pem"`
	} `json:"reader_keys"`
	WeakReaders []struct {
		Why    string
		Public hexBytes
	} `json:"weak_readers"`
	Cases []struct {
		place
		Why         string
		Stored, Box hexBytes
		Keys        []int
		Opens       *opened
	}
	ReaderSignature struct {
		Ledger, First, Public hexBytes
		Height                uint64
		SignedBytes           hexBytes `json:"signed_bytes"`
	} `json:"reader_signature"`
}

func load(t *testing.T) (v vectors) {
	err := json.Unmarshal(must(os.ReadFile("../../../docs/reference/vectors/sealed.json")), &v)
	if err != nil || len(v.ReaderKeys) == 0 || len(v.WeakReaders) == 0 || len(v.Cases) == 0 {
		t.Fatalf("the vectors are incomplete: %v", err)
	}
	return v
}

func TestValuesOpenAsTheVectorsSay(t *testing.T) {
	v := load(t)
	for _, one := range v.Cases {
		var secrets []hexBytes
		for _, index := range one.Keys {
			secrets = append(secrets, v.ReaderKeys[index].Secret)
		}
		if found, err := open(one.place, one.Stored, one.Box, secrets); !reflect.DeepEqual(found, one.Opens) {
			t.Errorf("%s: got %v and the error %v", one.Why, found, err)
		}
	}
}

func TestReaderKeysAreAsTheVectorsSay(t *testing.T) {
	file := func(label, start string, key []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: join(must(hex.DecodeString(start)), key)}))
	}
	v := load(t)
	for index, one := range v.ReaderKeys {
		public := must(hpke.MLKEM768X25519().NewPrivateKey(one.Secret)).PublicKey().Bytes()
		if _, err := readerKey(public); err != nil || !bytes.Equal(public, one.Public) {
			t.Errorf("key %d has another public key, or the error %v", index, err)
		}
		if file("PRIVATE KEY", "3034020100300d060b2b0601040183e62d81c87a0420", one.Secret) != one.SecretPEM ||
			file("PUBLIC KEY", "308204d4300d060b2b0601040183e62d81c87a038204c100", public) != one.PublicPEM {
			t.Errorf("key %d has other files", index)
		}
	}
	for _, weak := range v.WeakReaders {
		if _, err := readerKey(weak.Public); err == nil {
			t.Errorf("%s: the key is accepted", weak.Why)
		}
	}
	s := v.ReaderSignature
	if !bytes.Equal(join(tag("reader"), s.Ledger, s.First, u64(s.Height), hash(s.Public)), s.SignedBytes) {
		t.Error("a publication signs other bytes")
	}
}
