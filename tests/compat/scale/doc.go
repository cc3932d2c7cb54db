// Package scale tests the proxy with many watchers, leases and keys.
//
// The tests take minutes, and need an optimised program in QUORATE. They run only with COMPAT_SCALE=1.
// That of copies also needs ETCD_BINARY.
package scale
