// Package kubernetes runs Kubernetes' storage tests and a real control plane on the proxy's etcd port.
//
// The variable KUBE_BIN names the folder of kube-apiserver and kube-controller-manager. With
// COMPAT_CONTROL=1, the storage tests use the etcd in ETCD_BINARY instead, which tests the tests.
package kubernetes
