package move

import (
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	clientset "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/keyutil"

	"quorate/tests/compat/harness"
)

const (
	namespace = metav1.NamespaceDefault
	token     = "only-for-this-test"
	// Each Event must outlast one move.
	eventTTL = 45 * time.Second
	patience = 5 * time.Minute
)

func TestKubernetesMovesInAndOutAgain(t *testing.T) {
	proxy := harness.Ledger(t).Proxy(t).Etcd
	first, process := Etcd(t, "http", t.TempDir())
	first = bumped(t, first, process, 1_000_000_000)
	api := newAPIServer(t)
	api.start(t, first)

	informer := cache.NewSharedInformer(
		cache.NewListWatchFromClient(api.CoreV1().RESTClient(), "configmaps", namespace, fields.Everything()),
		&corev1.ConfigMap{}, 0)
	go informer.RunWithContext(t.Context())
	want, configMaps := map[string]string{}, api.CoreV1().ConfigMaps(namespace)
	// change creates two ConfigMaps, and updates and deletes those of the step before.
	change := func(step int) {
		t.Helper()
		write := func(name string) *corev1.ConfigMap {
			want[name] = fmt.Sprint(step)
			return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{"step": want[name]}}
		}
		for _, name := range []string{"kept", "deleted"} {
			_, err := configMaps.Create(t.Context(), write(fmt.Sprint(name, step)), metav1.CreateOptions{})
			harness.Check(t, err)
		}
		if step > 1 {
			_, err := configMaps.Update(t.Context(), write(fmt.Sprint("kept", step-1)), metav1.UpdateOptions{})
			harness.Check(t, err)
			harness.Check(t, configMaps.Delete(t.Context(), fmt.Sprint("deleted", step-1), metav1.DeleteOptions{}))
			delete(want, fmt.Sprint("deleted", step-1))
		}
		await(t, "the informer to have the right objects", func() bool {
			got := map[string]string{}
			for _, object := range informer.GetStore().List() {
				got[object.(*corev1.ConfigMap).Name] = object.(*corev1.ConfigMap).Data["step"]
			}
			return maps.Equal(got, want)
		})
	}
	events := api.CoreV1().Events(namespace)
	report := func(name string) {
		_, err := events.Create(t.Context(), &corev1.Event{
			ObjectMeta: metav1.ObjectMeta{Name: name}, InvolvedObject: corev1.ObjectReference{Namespace: namespace},
		}, metav1.CreateOptions{})
		harness.Check(t, err)
	}
	arrived := func(address, name string) {
		t.Helper()
		found, err := connect(t, address, nil).Get(t.Context(), "/registry/events/default/"+name)
		if err != nil || len(found.Kvs) != 1 || found.Kvs[0].Lease == 0 {
			t.Fatalf("the Event %s did not arrive with a lease: %v, %v", name, found, err)
		}
	}
	expires := func(name string) {
		t.Helper()
		await(t, "the Event to expire", func() bool {
			_, err := events.Get(t.Context(), name, metav1.GetOptions{})
			return apierrors.IsNotFound(err)
		})
	}

	change(1)
	report("in")
	api.process.Kill()
	in := Copy(t, first, proxy)
	if in.From.Revision < 1_000_000_000 || in.To.Revision <= in.From.Revision {
		t.Fatalf("the copy reports %+v", in)
	}
	arrived(proxy, "in")
	api.start(t, "http://"+proxy)
	change(2)
	expires("in")

	report("out")
	api.process.Kill()
	second, process := Etcd(t, "http", t.TempDir())
	connect(t, second, nil)
	second = bumped(t, second, process, Copy(t, "--check", proxy, second).BumpRevision)
	if out := Copy(t, proxy, second); out.BumpRevision != 0 || out.To.Revision <= out.From.Revision {
		t.Fatalf("the copy reports %+v", out)
	}
	arrived(second, "out")
	api.start(t, second)
	change(3)
	expires("out")
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !condition(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited %v for %s", patience, what)
		}
	}
}

// bumped replaces an etcd by one that is restored from its snapshot, at a higher revision.
func bumped(t *testing.T, address string, process *harness.Process, by int64) string {
	t.Helper()
	stream, err := connect(t, address, nil).Snapshot(t.Context())
	harness.Check(t, err)
	snapshot, err := io.ReadAll(stream)
	harness.Check(t, err)
	process.Stop()
	file, dir := filepath.Join(t.TempDir(), "snapshot"), filepath.Join(t.TempDir(), "data")
	harness.Check(t, os.WriteFile(file, snapshot, 0o600))
	restore := exec.Command(harness.Program(t, "ETCDUTL_BINARY"), "snapshot", "restore", file,
		"--data-dir", dir, "--bump-revision", fmt.Sprint(by), "--mark-compacted")
	if output, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", restore, err, output)
	}
	address, _ = Etcd(t, "http", dir)
	connect(t, address, nil)
	return address
}

// apiServer keeps its address and certificates over restarts, so its clients go on.
type apiServer struct {
	*clientset.Clientset
	address, dir string
	process      *harness.Process
}

func newAPIServer(t *testing.T) *apiServer {
	api := &apiServer{address: harness.FreeAddresses(t, 1)[0], dir: t.TempDir()}
	key, err := keyutil.MakeEllipticPrivateKeyPEM()
	harness.Check(t, err)
	harness.Check(t, os.WriteFile(filepath.Join(api.dir, "accounts.pem"), key, 0o600))
	harness.Check(t, os.WriteFile(filepath.Join(api.dir, "tokens.csv"), []byte(token+",admin,admin,system:masters\n"), 0o600))
	return api
}

func (api *apiServer) start(t *testing.T, etcd string) {
	t.Helper()
	host, port, err := net.SplitHostPort(api.address)
	harness.Check(t, err)
	command := exec.Command(filepath.Join(os.Getenv("KUBE_BIN"), "kube-apiserver"),
		"--etcd-servers="+etcd, fmt.Sprint("--event-ttl=", eventTTL), "--lease-reuse-duration-seconds=1",
		"--bind-address="+host, "--advertise-address="+host, "--secure-port="+port,
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", "--cert-dir=.",
		"--authorization-mode=RBAC", "--token-auth-file=tokens.csv", "--service-account-issuer=https://"+api.address,
		"--service-account-key-file=accounts.pem", "--service-account-signing-key-file=accounts.pem")
	// The user's own settings must not lead to another cluster.
	command.Dir, command.Env = api.dir, []string{}
	api.process = harness.Start(t, command)
	// A graceful stop would wait for the informer.
	t.Cleanup(api.process.Kill)
	if api.Clientset == nil {
		// kube-apiserver writes its certificate before it writes its key.
		await(t, "kube-apiserver's certificate", func() bool {
			_, err := os.Stat(filepath.Join(api.dir, "apiserver.key"))
			return err == nil
		})
		api.Clientset, err = clientset.NewForConfig(&rest.Config{
			Host: "https://" + api.address, BearerToken: token, QPS: -1,
			TLSClientConfig: rest.TLSClientConfig{CAFile: filepath.Join(api.dir, "apiserver.crt")},
		})
		harness.Check(t, err)
	}
	await(t, "kube-apiserver to be ready", func() bool {
		_, err := api.CoreV1().Namespaces().Get(t.Context(), namespace, metav1.GetOptions{})
		return err == nil && api.RESTClient().Get().AbsPath("/readyz").Do(t.Context()).Error() == nil
	})
}
