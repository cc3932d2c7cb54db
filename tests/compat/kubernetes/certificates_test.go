package kubernetes

import (
	"crypto/tls"
	"net/http"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"quorate/tests/compat/harness"
)

func TestCertificates(t *testing.T) {
	store := startSecureStore(t, harness.Ledger)
	c := startCluster(t, store.options(t)...)
	defer c.kill()
	create := func(name string) {
		object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}
		_, err := c.CoreV1().ConfigMaps(namespace).Create(harness.Within(t, patience), object, metav1.CreateOptions{})
		harness.Check(t, err)
	}
	// serverName connects anew, and returns the name in the store's certificate.
	serverName := func(config *tls.Config) (string, error) {
		client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}, Timeout: patience}
		response, err := client.Get("https://" + store.address + "/version")
		if err != nil {
			return "", err
		}
		return response.TLS.PeerCertificates[0].Subject.CommonName, response.Body.Close()
	}
	create("before")

	foreign := harness.NewAuthority(t).Issue(t, "kube-apiserver")
	foreign.Trust = store.authority.File
	if _, err := serverName(foreign.Config(t)); err == nil || !strings.Contains(err.Error(), "tls: ") {
		t.Errorf("a foreign certificate got: %v", err)
	}

	store.authority.Renew(t, store.identity, "renewed")
	config := store.authority.Issue(t, "newcomer").Config(t)
	harness.Await(t, "the store to serve its renewed certificate", func() bool {
		name, err := serverName(config)
		harness.Check(t, err)
		return name == "renewed"
	})
	create("after")
}
