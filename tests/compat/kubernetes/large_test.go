package kubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"quorate/tests/compat/harness"
)

func TestLargeObjects(t *testing.T) { largeObjects(t, harness.Ledger) }

func TestLargeObjectsWithDistantMembers(t *testing.T) {
	if harness.IsControl() {
		t.Skip("the control has one member")
	}
	largeObjects(t, harness.DistantLedger)
}

func largeObjects(t *testing.T, ledger func(testing.TB) *harness.Network) {
	// Without its cache, kube-apiserver reads every object back from the store. It puts 1,000 Events into one
	// lease if they come within the reuse duration, so a slow machine needs more than the default.
	c := startCluster(t, append(startSecureStore(t, ledger).options(t),
		"--watch-cache=false", "--lease-reuse-duration-seconds=180")...)
	defer c.kill()
	u := user{cluster: c, home: t.TempDir()}
	t.Run("ConfigMap", u.replacesAConfigMap)
	t.Run("apply", u.appliesAConfigMap)
	t.Run("CRD", u.definesAResource)
	t.Run("Helm", u.installsAChart)
	t.Run("Events", c.recordsEvents)
	t.Run("oversize", c.refusesAnOversizeObject)
}

// noise returns bytes that do not compress.
func noise(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

func randomText(size int) string { return base64.StdEncoding.EncodeToString(noise(size))[:size] }

// user runs kubectl and helm in a home of its own, so that they know no other cluster.
type user struct {
	*cluster
	home string
}

// run returns the standard output of the program that `variable` names.
func (u user) run(t *testing.T, variable, input string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	command := exec.CommandContext(harness.Within(t, patience), harness.Program(t, variable), args...)
	command.Dir, command.Env = u.home, []string{"HOME=" + u.home, "KUBECONFIG=" + u.kubeconfig}
	command.Stdin, command.Stderr = strings.NewReader(input), &stderr
	output, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%.2000s", command, err, &stderr)
	}
	return string(output)
}

func (u user) kubectl(t *testing.T, input string, args ...string) string {
	t.Helper()
	return u.run(t, "KUBECTL_BINARY", input, args...)
}

// has checks one field of an object, which is given as KIND/NAME.
func (u user) has(t *testing.T, object, field, want string) {
	t.Helper()
	if got := u.kubectl(t, "", "get", object, "-o", "jsonpath={"+field+"}"); got != want {
		t.Fatalf("%s of %s has %d bytes, %.40q, and should have %d, %.40q", field, object, len(got), got, len(want), want)
	}
}

func (u user) lacks(t *testing.T, object string) {
	t.Helper()
	if found := u.kubectl(t, "", "get", object, "--ignore-not-found", "-o", "name"); found != "" {
		t.Fatalf("%s still exists", object)
	}
}

func (u user) writesAConfigMap(t *testing.T, name string, size int, verbs ...string) {
	for _, verb := range verbs {
		text := randomText(size)
		u.kubectl(t, fmt.Sprintf(`{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": %q}, "data": {"text": %q}}`,
			name, text), verb, "-f", "-")
		u.has(t, "configmap/"+name, ".data.text", text)
	}
	u.kubectl(t, "", "delete", "configmap/"+name)
	u.lacks(t, "configmap/"+name)
}

// Kubernetes allows no larger one.
func (u user) replacesAConfigMap(t *testing.T) {
	u.writesAConfigMap(t, "largest", 1<<20, "create", "replace")
}

// `kubectl apply` stores a second copy in an annotation.
func (u user) appliesAConfigMap(t *testing.T) {
	u.writesAConfigMap(t, "applied", 140_000, "apply", "apply")
}

func (u user) definesAResource(t *testing.T) {
	const definition = "crd/parcels.quorate.test"
	const parcels = "/apis/quorate.test/v1/namespaces/" + namespace + "/parcels"
	description := randomText(700_000)
	u.kubectl(t, fmt.Sprintf(`{
		"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
		"metadata": {"name": "parcels.quorate.test"},
		"spec": {"group": "quorate.test", "scope": "Namespaced", "names": {"plural": "parcels", "kind": "Parcel"},
			"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema":
				{"type": "object", "description": %q, "properties": {"to": {"type": "string"}}}}}]}
	}`, description), "create", "-f", "-")
	// Each change of its status writes the whole definition again.
	eventually(t, "the resource to be served", func(ctx context.Context) error {
		return u.RESTClient().Get().AbsPath(parcels).Do(ctx).Error()
	})
	u.has(t, definition, ".spec.versions[0].schema.openAPIV3Schema.description", description)
	u.kubectl(t, `{"apiVersion": "quorate.test/v1", "kind": "Parcel", "metadata": {"name": "first"}, "to": "Oslo"}`,
		"create", "--raw", parcels, "-f", "-")
	if parcel := u.kubectl(t, "", "get", "--raw", parcels+"/first"); !strings.Contains(parcel, `"to":"Oslo"`) {
		t.Errorf("the object is %s", parcel)
	}
	u.kubectl(t, "", "delete", definition)
	u.lacks(t, definition)
}

// Helm keeps the whole chart of each revision in a Secret, compressed and in base64.
func (u user) installsAChart(t *testing.T) {
	const size = 700_000
	helm := func(args ...string) { u.run(t, "HELM_BINARY", "", args...) }
	write := func(name string, content []byte) {
		path := filepath.Join(u.home, "chart", name)
		harness.Check(t, os.MkdirAll(filepath.Dir(path), 0o700))
		harness.Check(t, os.WriteFile(path, content, 0o600))
	}
	write("Chart.yaml", []byte("{apiVersion: v2, name: large, version: 1.0.0}"))
	write("templates/sum.yaml", []byte(`apiVersion: v1
kind: ConfigMap
metadata: {name: sum}
data: {sum: "{{ .Files.Get "noise" | sha256sum }}"}
`))
	var sums []string
	for _, verb := range []string{"install", "upgrade"} {
		data := noise(size)
		sums = append(sums, fmt.Sprintf("%x", sha256.Sum256(data)))
		write("noise", data)
		helm(verb, "large", "./chart")
		u.has(t, "configmap/sum", ".data.sum", sums[len(sums)-1])
	}
	helm("rollback", "large", "1")
	u.has(t, "configmap/sum", ".data.sum", sums[0])
	const last = "sh.helm.release.v1.large.v3"
	release, err := u.CoreV1().Secrets(namespace).Get(harness.Within(t, patience), last, metav1.GetOptions{})
	harness.Check(t, err)
	if stored := len(release.Data["release"]); stored < size {
		t.Errorf("the release has only %d bytes", stored)
	}
	helm("uninstall", "large")
	u.lacks(t, "secret/"+last)
}

func (c *cluster) recordsEvents(t *testing.T) {
	const writers, each = 50, 60
	ctx, events, message := harness.Within(t, 3*patience), c.CoreV1().Events(namespace), randomText(2048)
	var group sync.WaitGroup
	for writer := range writers {
		group.Go(func() {
			for number := range each {
				event := &corev1.Event{
					ObjectMeta:     metav1.ObjectMeta{Name: fmt.Sprintf("event-%d-%d", writer, number)},
					InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: namespace, Name: "noisy"},
					Message:        message,
				}
				if _, err := events.Create(ctx, event, metav1.CreateOptions{}); err != nil {
					t.Errorf("%s: %v", event.Name, err)
					return
				}
			}
		})
	}
	group.Wait()
	list, err := events.List(ctx, metav1.ListOptions{FieldSelector: "involvedObject.name=noisy"})
	harness.Check(t, err)
	intact := 0
	for _, event := range list.Items {
		if event.Message == message {
			intact++
		}
	}
	if intact != writers*each {
		t.Errorf("%d of %d Events are intact", intact, writers*each)
	}
}

// refusesAnOversizeObject offers an object that Kubernetes allows, but that exceeds etcd's 1.5 MiB.
func (c *cluster) refusesAnOversizeObject(t *testing.T) {
	ctx, templates := harness.Within(t, patience), c.CoreV1().PodTemplates(namespace)
	container := corev1.Container{Name: "main", Image: "never-pulled", Args: []string{randomText(1600 << 10)}}
	_, err := templates.Create(ctx, &corev1.PodTemplate{
		ObjectMeta: metav1.ObjectMeta{Name: "oversize"},
		Template:   corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{container}}},
	}, metav1.CreateOptions{})
	if err == nil || !strings.Contains(err.Error(), "request is too large") {
		t.Errorf("an object of 1,600 KiB got: %v", err)
	}
	if _, err := templates.Get(ctx, "oversize", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("reading the refused object gave: %v", err)
	}
}
