// Package faults tests the proxy while a gateway lies, the primary dies or the quorum is lost.
//
// The script `mutants` shows that these tests catch two deliberate bugs.
package faults
