// Package etcd tests the proxy with etcd's own Go client, and compares it with a real etcd.
package etcd
