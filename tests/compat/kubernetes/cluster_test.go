package kubernetes

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/watch"
	clientset "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/keyutil"

	"quorate/tests/compat/harness"
)

const (
	namespace  = metav1.NamespaceDefault
	deployment = "web"
)

func TestControlPlane(t *testing.T) {
	ledger := harness.Ledger(t)
	proxy := ledger.Proxy(t)
	start := time.Now()
	reached := func(what string) {
		t.Logf("%s after %v", what, time.Since(start).Round(100*time.Millisecond))
		start = time.Now()
	}
	c := startCluster(t, "--etcd-servers=http://"+proxy.Etcd)
	c.start(t, "kube-controller-manager", "--kubeconfig="+c.kubeconfig, "--secure-port=0", "--leader-elect=false",
		"--flex-volume-plugin-dir="+t.TempDir())
	// A graceful stop would wait for the second proxy, which ends first.
	defer c.kill()
	reached("ready")

	pods, err := c.watchPods(harness.Within(t, 4*patience))
	harness.Check(t, err)
	c.deploy(t, 20)
	harness.Check(t, pods.await(t, 20))
	c.confirm(t, pods)
	reached("20 Pods")

	ledger.KillPrimary(t)
	c.scale(t, 30)
	harness.Check(t, pods.await(t, 30))
	c.confirm(t, pods)
	reached("the primary died: 30 Pods, on the same watch,")

	proxy.Kill()
	harness.StartAndRead(t, ledger.Command("-o", "json", "proxy", "--etcd", proxy.Etcd))
	c.scale(t, 10)
	// A restart can look like a compaction. Then kube-apiserver ends its watches, and clients list again.
	if err := pods.await(t, 10); err != nil {
		t.Logf("listing again: %v", err)
		eventually(t, "a new watch to show 10 Pods", func(context.Context) error {
			if pods, err = c.watchPods(harness.Within(t, 2*patience)); err != nil {
				return err
			}
			return pods.await(t, 10)
		})
	}
	c.confirm(t, pods)
	reached("the proxy restarted: 10 Pods")

	c.scale(t, 20)
	harness.Check(t, pods.await(t, 20))
	c.confirm(t, pods)
	c.awaitReady(t)
	reached("20 Pods again, on one watch,")
}

// cluster is a control plane without nodes, so its Pods stay pending.
type cluster struct {
	*clientset.Clientset
	kubeconfig string
	processes  []*harness.Process
}

// startCluster starts kube-apiserver alone, with the options in `store`.
func startCluster(t *testing.T, store ...string) *cluster {
	const token = "only-for-this-test"
	dir := t.TempDir()
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		harness.Check(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	key, err := keyutil.MakeEllipticPrivateKeyPEM()
	harness.Check(t, err)
	keyFile := write("accounts.pem", string(key))
	address := harness.FreeAddresses(t, 1)[0]
	host, port, err := net.SplitHostPort(address)
	harness.Check(t, err)
	url, certificate := "https://"+address, filepath.Join(dir, "apiserver.crt")

	c := &cluster{}
	c.start(t, "kube-apiserver", append(store,
		// The other options have nothing to do with the store.
		"--bind-address="+host, "--advertise-address="+host, "--secure-port="+port,
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
		"--cert-dir="+dir, "--authorization-mode=RBAC",
		"--token-auth-file="+write("tokens.csv", token+",admin,admin,system:masters\n"),
		"--service-account-issuer="+url,
		"--service-account-key-file="+keyFile, "--service-account-signing-key-file="+keyFile)...)
	// kube-apiserver writes its certificate before it writes its key.
	eventually(t, "kube-apiserver's certificate", func(context.Context) error {
		_, err := os.Stat(filepath.Join(dir, "apiserver.key"))
		return err
	})
	c.Clientset, err = clientset.NewForConfig(&rest.Config{
		Host: url, BearerToken: token, TLSClientConfig: rest.TLSClientConfig{CAFile: certificate}, QPS: -1,
	})
	harness.Check(t, err)
	c.awaitReady(t)

	c.kubeconfig = write("kubeconfig", fmt.Sprintf(`
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: admin, user: {token: %q}}]
`, url, certificate, token))
	return c
}

func (c *cluster) start(t *testing.T, name string, args ...string) {
	program := filepath.Join(os.Getenv("KUBE_BIN"), name)
	if _, err := os.Stat(program); err != nil || !filepath.IsAbs(program) {
		t.Fatalf("%s is missing: set KUBE_BIN to the absolute path of its folder", name)
	}
	command := exec.Command(program, args...)
	// The user's own settings must not lead to another cluster.
	command.Env = []string{}
	c.processes = append(c.processes, harness.Start(t, command))
}

func (c *cluster) kill() {
	for _, process := range c.processes {
		process.Kill()
	}
}

func (c *cluster) awaitReady(t *testing.T) {
	t.Helper()
	eventually(t, "kube-apiserver to be ready", func(ctx context.Context) error {
		return c.RESTClient().Get().AbsPath("/readyz").Do(ctx).Error()
	})
}

func (c *cluster) deploy(t *testing.T, replicas int32) {
	t.Helper()
	labels := map[string]string{"app": deployment}
	_, err := c.AppsV1().Deployments(namespace).Create(harness.Within(t, patience), &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: deployment},
		Spec: appsv1.DeploymentSpec{
			Replicas: &replicas,
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "never-pulled"}}},
			},
		},
	}, metav1.CreateOptions{})
	harness.Check(t, err)
}

// scale repeats its request, which may time out while the ledger or the proxy recovers.
func (c *cluster) scale(t *testing.T, replicas int) {
	t.Helper()
	patch := fmt.Appendf(nil, `{"spec": {"replicas": %d}}`, replicas)
	eventually(t, "the Deployment to be scaled", func(ctx context.Context) error {
		_, err := c.AppsV1().Deployments(namespace).Patch(ctx, deployment, types.MergePatchType, patch, metav1.PatchOptions{})
		if err != nil {
			t.Logf("scaling to %d: %v", replicas, err)
		}
		return err
	})
}

// confirm waits until the Deployment's status and a consistent list agree with what a watch has shown.
func (c *cluster) confirm(t *testing.T, pods *podWatch) {
	t.Helper()
	want := len(pods.names)
	eventually(t, "the cluster to agree with the watch", func(ctx context.Context) error {
		current, err := c.AppsV1().Deployments(namespace).Get(ctx, deployment, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if current.Status.ObservedGeneration != current.Generation || int(current.Status.Replicas) != want {
			return fmt.Errorf("the watch showed %d Pods, but the status is %+v", want, current.Status)
		}
		names, _, err := c.listPods(ctx)
		if err == nil && !names.Equal(pods.names) {
			err = fmt.Errorf("the watch showed %v, but the list is %v", sets.List(pods.names), sets.List(names))
		}
		return err
	})
}

func (c *cluster) listPods(ctx context.Context) (names sets.Set[string], resourceVersion string, err error) {
	list, err := c.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, "", err
	}
	names = sets.New[string]()
	for _, pod := range list.Items {
		names.Insert(pod.Name)
	}
	return names, list.ResourceVersion, nil
}

// podWatch knows the Pods from one list and one watch. Unlike an informer, it hides no interruption.
type podWatch struct {
	names  sets.Set[string]
	events <-chan watch.Event
}

func (c *cluster) watchPods(ctx context.Context) (*podWatch, error) {
	names, resourceVersion, err := c.listPods(ctx)
	if err != nil {
		return nil, err
	}
	stream, err := c.CoreV1().Pods(namespace).Watch(ctx, metav1.ListOptions{ResourceVersion: resourceVersion})
	if err != nil {
		return nil, err
	}
	return &podWatch{names: names, events: stream.ResultChan()}, nil
}

// await reads events until there are `count` Pods. It returns an error if the watch ends first.
func (w *podWatch) await(t testing.TB, count int) error {
	t.Helper()
	deadline := time.After(patience)
	for len(w.names) != count {
		select {
		case <-deadline:
			t.Fatalf("the watch is open, but shows %d Pods, not %d", len(w.names), count)
		case event := <-w.events:
			pod, ok := event.Object.(*corev1.Pod)
			if !ok {
				return fmt.Errorf("the watch ended at %d Pods: %v", len(w.names), event.Object)
			}
			if known := w.names.Has(pod.Name); known == (event.Type == watch.Added) {
				t.Fatalf("the watch lost or repeated an event before %s of %s", event.Type, pod.Name)
			}
			if event.Type == watch.Deleted {
				w.names.Delete(pod.Name)
			} else {
				w.names.Insert(pod.Name)
			}
		}
	}
	return nil
}
