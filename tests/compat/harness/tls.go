package harness

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Authority issues certificates for 127.0.0.1, which suit servers and clients alike.
type Authority struct {
	// File has the authority's own certificate.
	File        string
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// Identity names the files of one server or client: its certificate, its key, and the authority that it trusts.
type Identity struct{ Cert, Key, Trust string }

// NewAuthority makes an authority that nobody trusts yet.
func NewAuthority(t testing.TB) *Authority {
	t.Helper()
	a := &Authority{File: filepath.Join(t.TempDir(), "ca.pem"), certificate: template("authority"), key: newKey(t)}
	a.certificate.IsCA, a.certificate.BasicConstraintsValid = true, true
	a.certificate.KeyUsage = x509.KeyUsageCertSign
	a.sign(t, a.certificate, a.key, a.File)
	return a
}

// Issue makes an identity with the common name `name`, which trusts this authority.
func (a *Authority) Issue(t testing.TB, name string) Identity {
	t.Helper()
	dir := t.TempDir()
	identity := Identity{Cert: filepath.Join(dir, "tls.pem"), Key: filepath.Join(dir, "tls-key.pem"), Trust: a.File}
	a.Renew(t, identity, name)
	return identity
}

// Renew replaces the key and the certificate of an identity.
func (a *Authority) Renew(t testing.TB, identity Identity, name string) {
	t.Helper()
	key, certificate := newKey(t), template(name)
	certificate.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)}
	certificate.KeyUsage = x509.KeyUsageDigitalSignature
	certificate.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	Check(t, err)
	writePEM(t, identity.Key, "PRIVATE KEY", encoded)
	a.sign(t, certificate, key, identity.Cert)
}

func (a *Authority) sign(t testing.TB, certificate *x509.Certificate, key *ecdsa.PrivateKey, file string) {
	encoded, err := x509.CreateCertificate(rand.Reader, certificate, a.certificate, key.Public(), a.key)
	Check(t, err)
	writePEM(t, file, "CERTIFICATE", encoded)
}

func template(name string) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(1, 0, 0)}
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	Check(t, err)
	return key
}

func writePEM(t testing.TB, file, kind string, content []byte) {
	Check(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content}), 0o600))
}

// ProxyOptions make a proxy serve with this identity, and demand certificates of its authority.
func (i Identity) ProxyOptions() []string {
	return []string{"--tls-cert", i.Cert, "--tls-key", i.Key, "--tls-clients", i.Trust}
}

// KubeOptions point kube-apiserver, with this identity, at the store on IP:PORT.
func (i Identity) KubeOptions(address string) []string {
	return []string{"--etcd-servers=https://" + address, "--etcd-cafile=" + i.Trust, "--etcd-certfile=" + i.Cert, "--etcd-keyfile=" + i.Key}
}

// Config returns the settings of a Go client with this identity.
func (i Identity) Config(t testing.TB) *tls.Config {
	t.Helper()
	own, err := tls.LoadX509KeyPair(i.Cert, i.Key)
	Check(t, err)
	trusted, err := os.ReadFile(i.Trust)
	Check(t, err)
	config := &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(trusted)
	return config
}
