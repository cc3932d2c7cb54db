// Package kubernetes runs Kubernetes' storage tests and a real control plane on the proxy's etcd port.
//
// The variable KUBE_BIN names the folder of kube-apiserver and kube-controller-manager, and KUBECTL_BINARY
// and HELM_BINARY name those programs. With COMPAT_CONTROL=1, all tests but TestControlPlane use the etcd in
// ETCD_BINARY instead, which tests the tests.
package kubernetes
