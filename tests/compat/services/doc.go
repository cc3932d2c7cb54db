// Package services runs Vault and CoreDNS on proxies, and as a control on the real servers.
//
// VAULT_BINARY and COREDNS_BINARY name the programs, and ETCD_BINARY and CONSUL_BINARY the controls.
package services
