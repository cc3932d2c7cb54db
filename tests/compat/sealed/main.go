// Command sealed seals, opens and verifies sealed values by docs/reference/formats.md, with the standard
// library alone. tests/behaviour/test_sealed.py holds each SDK against it. Only `write` leaves the sealing
// to `quorate proxy --http`, as programs do.
//
//	sealed seal | open | verify | write
//
// It reads a request as JSON, and prints the result as JSON. If it refuses, its exit status is 1.
package main

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"os"
)

type request struct {
	place
	// To seal. The author is a new key.
	Value   hexBytes
	Readers []hexBytes
	// To open.
	Stored, Box hexBytes
	Secrets     []hexBytes
	// To verify.
	Genesis    genesis
	Disclosure disclosure
	// To write Value: the proxy's address, and the readers as it takes them.
	Proxy string
	Named []string
}

func run(command string) (any, error) {
	var r request
	if err := json.NewDecoder(os.Stdin).Decode(&r); err != nil {
		return nil, err
	}
	switch command {
	case "seal":
		public, author, _ := ed25519.GenerateKey(nil)
		stored, err := seal(r.place, author, r.Value, r.Readers)
		return map[string]hexBytes{"stored": stored, "author": hexBytes(public)}, err
	case "open":
		return open(r.place, r.Stored, r.Box, r.Secrets)
	case "verify":
		return r.Disclosure.verify(r.Genesis)
	case "write":
		return write(r.Proxy, r.place, r.Value, r.Named)
	}
	return nil, errors.New("usage: sealed seal | open | verify | write")
}

func main() {
	result, err := run(os.Args[len(os.Args)-1])
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(result)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
