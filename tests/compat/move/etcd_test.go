package move

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"quorate/tests/compat/harness"
)

// repeat lets a copy fill an etcd whose revision has not been raised.
const repeat = "--repeat-revisions"

func connect(t *testing.T, address string, secure *tls.Config) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{address}, TLS: secure, Logger: zap.NewNop(), MaxCallSendMsgSize: 8 << 20,
	})
	harness.Check(t, err)
	t.Cleanup(func() { client.Close() })
	_, err = client.Get(harness.Within(t, harness.Patience), "ready")
	harness.Check(t, err)
	return client
}

func plainEtcd(t *testing.T, more ...string) (string, *clientv3.Client) {
	address, _ := Etcd(t, "http", t.TempDir(), more...)
	return address, connect(t, address, nil)
}

func put(t *testing.T, client *clientv3.Client, key, value string, options ...clientv3.OpOption) {
	t.Helper()
	_, err := client.Put(t.Context(), key, value, options...)
	harness.Check(t, err)
}

// putMany writes `count` keys, 100 in a txn.
func putMany(t *testing.T, client *clientv3.Client, prefix string, count int, value string, options ...clientv3.OpOption) {
	t.Helper()
	for first := 0; first < count; first += 100 {
		var ops []clientv3.Op
		for number := first; number < min(first+100, count); number++ {
			ops = append(ops, clientv3.OpPut(fmt.Sprint(prefix, number), value, options...))
		}
		_, err := client.Txn(t.Context()).Then(ops...).Commit()
		harness.Check(t, err)
	}
}

func grant(t *testing.T, client *clientv3.Client, ttl int64) clientv3.LeaseID {
	t.Helper()
	lease, err := client.Grant(t.Context(), ttl)
	harness.Check(t, err)
	return lease.ID
}

// contents describes all keys, by age.
func contents(t *testing.T, client *clientv3.Client) (lines []string) {
	t.Helper()
	all, err := client.Get(t.Context(), "", clientv3.WithPrefix())
	harness.Check(t, err)
	order := make([]int, len(all.Kvs))
	for at := range order {
		order[at] = at
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(all.Kvs[a].CreateRevision, all.Kvs[b].CreateRevision) })
	for _, at := range order {
		found := all.Kvs[at]
		lines = append(lines, fmt.Sprintf("%q %x %x", found.Key, found.Lease, sha256.Sum256(found.Value)))
	}
	return lines
}

func equal(t *testing.T, got, want []string) {
	t.Helper()
	for at := range min(len(got), len(want)) {
		if got[at] != want[at] {
			t.Fatalf("in place %d is %s, not %s", at, got[at], want[at])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("there are %d, not %d", len(got), len(want))
	}
}

func TestKeysMoveInAndOutInTheirOrder(t *testing.T) {
	from, old := plainEtcd(t)
	for number := range 300 {
		put(t, old, fmt.Sprint("/queue/", number*7919%300), fmt.Sprint(number))
	}
	put(t, old, "/large", strings.Repeat("x", 1500<<10))
	// More than one request to a proxy can delete.
	putMany(t, old, "/wide/", 900, strings.Repeat("w", 8<<10))
	putMany(t, old, "/events/", 300, "event", clientv3.WithLease(grant(t, old, 3600)))
	want := contents(t, old)

	proxy := harness.Ledger(t).Proxy(t).Etcd
	Copy(t, from, proxy)
	in := Copy(t, "--replace", from, proxy)
	equal(t, contents(t, connect(t, proxy, nil)), want)

	to, fresh := plainEtcd(t)
	Refused(t, 4, "--bump-revision", proxy, to)
	equal(t, contents(t, fresh), nil)
	out := Copy(t, repeat, proxy, to)
	equal(t, contents(t, fresh), want)
	if in.BumpRevision != 0 || out.BumpRevision <= in.To.Revision || !out.ExactOrder {
		t.Fatalf("the copies report %+v and %+v", in, out)
	}
}

func TestEachMisfitIsNamedBeforeTheLedgerChanges(t *testing.T) {
	from, old := plainEtcd(t, "--max-request-bytes", fmt.Sprint(4<<20))
	long, heavy := strings.Repeat("k", 1025), grant(t, old, 3600)
	put(t, old, "fits", "")
	put(t, old, "huge", strings.Repeat("x", 2<<20))
	put(t, old, long, "")
	putMany(t, old, "/events/", 4100, "", clientv3.WithLease(heavy))

	proxy := harness.Ledger(t).Proxy(t).Etcd
	client := connect(t, proxy, nil)
	put(t, client, "stays", "")
	want := contents(t, client)
	var names []string
	for _, misfit := range Refused(t, 5, "does not fit", "--replace", from, proxy).Misfits {
		names = append(names, misfit.Key+misfit.Lease)
	}
	equal(t, names, []string{"huge", long, fmt.Sprintf("%016x", heavy)})
	equal(t, contents(t, client), want)
}

func TestAnEtcdIsAskedWhatFits(t *testing.T) {
	from, old := plainEtcd(t, "--max-request-bytes", fmt.Sprint(4<<20))
	for key, kib := range map[string]int{"a": 1, "b": 1600, "c": 1500, "d": 3000} {
		put(t, old, key, strings.Repeat("x", kib<<10))
	}
	small, _ := plainEtcd(t)
	misfits := Refused(t, 5, "--max-request-bytes", from, small).Misfits
	if len(misfits) != 2 || misfits[0].Key != "b" || misfits[1].Key != "d" {
		t.Fatalf("the misfits are %v", misfits)
	}
	Refused(t, 2, "the source is also the target", "--replace", from, strings.TrimPrefix(from, "http://"))
	large, fresh := plainEtcd(t, "--max-request-bytes", fmt.Sprint(4<<20))
	Copy(t, repeat, from, large)
	equal(t, contents(t, fresh), contents(t, old))
}

func TestOthersAtTheTargetFailTheCopy(t *testing.T) {
	const marker = "the copy is writing"
	from, old := plainEtcd(t)
	to, fresh := plainEtcd(t)
	lease := grant(t, old, 3600)
	put(t, old, "a", marker, clientv3.WithLease(lease))
	Refused(t, 4, "the target differs", repeat, from, Tripwire(t, to, marker, func() bool {
		_, err := fresh.Put(t.Context(), "a", "other")
		return err == nil
	}))
	Refused(t, 4, "lease did not last", repeat, "--replace", from, Tripwire(t, to, marker, func() bool {
		_, err := fresh.Revoke(t.Context(), lease)
		return err == nil
	}))
}

func TestPagesShrinkWhereValuesGrow(t *testing.T) {
	from, old := plainEtcd(t)
	putMany(t, old, "a", 400, "")
	for number := range 70 {
		put(t, old, fmt.Sprint("b", number), strings.Repeat("x", 1<<20))
	}
	to, _ := plainEtcd(t)
	if report := Copy(t, "--check", from, to); report.Keys != 470 {
		t.Fatalf("the check reports %+v", report)
	}
}

func TestLeasesOutlastASlowCopyUnlessTheyExpireAtTheSource(t *testing.T) {
	const ttl, marker = 10, "the copy is writing"
	from, old := plainEtcd(t)
	to, fresh := plainEtcd(t)
	held, left := grant(t, old, ttl), grant(t, old, ttl)
	_, err := old.KeepAlive(t.Context(), held)
	harness.Check(t, err)
	put(t, old, "held", marker, clientv3.WithLease(held))
	put(t, old, "left", "", clientv3.WithLease(left))

	// Once the copy writes, its next request to the source waits for longer than the TTL.
	writes := make(chan struct{})
	slow := stall(t, from, writes, (ttl+3)*time.Second)
	report := Copy(t, repeat, slow, Tripwire(t, to, marker, func() bool { close(writes); return true }))
	if report.Keys != 1 || report.Leases != 1 || report.EndedLeases != 1 {
		t.Fatalf("the copy reports %+v", report)
	}
	equal(t, contents(t, fresh), contents(t, old))
}

// stall relays one connection to `address`. After `begin`, answers wait for `period`.
func stall(t *testing.T, address string, begin <-chan struct{}, period time.Duration) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Check(t, err)
	server, err := net.Dial("tcp", strings.TrimPrefix(address, "http://"))
	harness.Check(t, err)
	t.Cleanup(func() { listener.Close(); server.Close() })
	go func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		go server.(*net.TCPConn).ReadFrom(client)
		for buffer := make([]byte, 1<<16); err == nil; {
			var length int
			length, err = server.Read(buffer)
			select {
			case <-begin:
				begin = nil
				time.Sleep(period)
			default:
			}
			client.Write(buffer[:length])
		}
	}()
	return listener.Addr().String()
}

// issue writes a new authority, and a certificate of it with its key, for 127.0.0.1 and for clients.
func issue(t *testing.T) (authority, certificate, key string) {
	dir := t.TempDir()
	write := func(kind string, der []byte, err error) string {
		harness.Check(t, err)
		path := filepath.Join(dir, rand.Text())
		harness.Check(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}
	end := time.Now().Add(time.Hour)
	root := &x509.Certificate{
		Subject: pkix.Name{CommonName: "test"}, NotBefore: end.Add(-2 * time.Hour), NotAfter: end,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{NotBefore: root.NotBefore, NotAfter: end, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	leaf.Subject.Organization = []string{"test"}
	rootPublic, rootKey, _ := ed25519.GenerateKey(nil)
	public, private, _ := ed25519.GenerateKey(nil)
	der, err := x509.CreateCertificate(rand.Reader, root, root, rootPublic, rootKey)
	authority = write("CERTIFICATE", der, err)
	der, err = x509.CreateCertificate(rand.Reader, leaf, root, public, rootKey)
	certificate = write("CERTIFICATE", der, err)
	der, err = x509.MarshalPKCS8PrivateKey(private)
	return authority, certificate, write("PRIVATE KEY", der, err)
}

func TestCertificatesAndPasswordsOnEachSide(t *testing.T) {
	authority, certificate, key := issue(t)
	otherAuthority, otherCertificate, otherKey := issue(t)
	secure, _ := Etcd(t, "https", t.TempDir(), "--cert-file", certificate, "--key-file", key,
		"--client-cert-auth", "--trusted-ca-file", authority, "--bcrypt-cost", "4")
	pair, err := tls.LoadX509KeyPair(certificate, key)
	harness.Check(t, err)
	trusted, err := os.ReadFile(authority)
	harness.Check(t, err)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(trusted)
	client := connect(t, secure, config)
	put(t, client, "secret", "1")
	want := contents(t, client)
	for _, user := range []string{"root", "guest"} {
		_, err = client.UserAdd(t.Context(), user, "right one")
		harness.Check(t, err)
	}
	_, err = client.UserGrantRole(t.Context(), "root", "root")
	harness.Check(t, err)
	_, err = client.AuthEnable(t.Context())
	harness.Check(t, err)
	right, wrong := filepath.Join(t.TempDir(), "right"), filepath.Join(t.TempDir(), "wrong")
	harness.Check(t, os.WriteFile(right, []byte("\ufeffright one\r\n"), 0o600))
	harness.Check(t, os.WriteFile(wrong, []byte("wrong one"), 0o600))

	plain, fresh := plainEtcd(t)
	for _, side := range []string{"from", "to"} {
		// Each pair of `changes` replaces an option. An empty value removes it.
		with := func(address string, changes ...string) []string {
			options := map[string]string{
				"cacert": authority, "cert": certificate, "key": key, "user": "root", "password-file": right,
			}
			for pair := range slices.Chunk(changes, 2) {
				options[pair[0]] = pair[1]
			}
			args := []string{address, plain, "--replace", repeat}
			if side == "to" {
				args = []string{plain, address, "--replace", repeat}
			}
			for name, value := range options {
				if value != "" {
					args = append(args, "--"+side+"-"+name, value)
				}
			}
			return args
		}
		Refused(t, 8, "is not trusted", with(secure, "cacert", "")...)
		Refused(t, 8, "is not trusted", with(secure, "cacert", otherAuthority)...)
		Refused(t, 8, "client certificate", with(secure, "cert", "", "key", "")...)
		Refused(t, 8, "client certificate", with(secure, "cert", otherCertificate, "key", otherKey)...)
		Refused(t, 1, "--"+side+"-key", with(secure, "key", otherKey)...)
		Refused(t, 7, "write https://", with(strings.TrimPrefix(secure, "https://"), "cacert", "", "cert", "", "key", "")...)
		Refused(t, 7, "write http://", with(strings.TrimPrefix(plain, "http://"))...)
		Refused(t, 8, "authentication failed", with(secure, "password-file", wrong)...)
		Refused(t, 8, "--"+side+"-user", with(secure, "user", "", "password-file", "")...)
		Refused(t, 8, "denies access", with(secure, "user", "guest")...)
		if report := Copy(t, with(secure)...); report.DropsAccess != (side == "from") {
			t.Fatalf("with rules of access at --%s, the copy reports %+v", side, report)
		}
		equal(t, contents(t, fresh), want)
	}
	// A password does no harm where none is needed.
	empty, _ := plainEtcd(t)
	if Copy(t, repeat, plain, empty, "--from-user", "root", "--from-password-file", wrong).DropsAccess {
		t.Fatal("an open etcd has no rules of access to lose")
	}
}
