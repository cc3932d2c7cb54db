package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"path"
	"strconv"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	etcdkube "go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/cacher"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/utils/clock"

	"quorate/tests/compat/harness"
)

const (
	// valuePrefix stands in for encryption: the transformer puts it before each stored value.
	valuePrefix = "sealed:"
	podsPrefix  = "/pods"
)

var podsResource = schema.GroupResource{Resource: "pods"}

func newPod() runtime.Object     { return &example.Pod{} }
func newPodList() runtime.Object { return &example.PodList{} }

// backend is what the storage tests share. They expect exact revisions, so only one runs at a time.
type backend struct {
	address   string
	codec     runtime.Codec
	compactor etcd3.Compactor
	// direct serves the checks and the compactor, whose reads must not count as those of a store.
	direct *clientv3.Client
}

func newBackend(t *testing.T) *backend {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	harness.Check(t, example.AddToScheme(scheme))
	harness.Check(t, examplev1.AddToScheme(scheme))
	b := &backend{address: etcdAddress(t)}
	b.codec = serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion)
	b.direct = b.connect(t).Client
	compactor := etcd3.NewCompactor(b.direct, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	b.compactor = compactor
	return b
}

func (b *backend) connect(t *testing.T) *etcdkube.Client {
	client, err := etcdkube.New(clientv3.Config{Endpoints: []string{b.address}, Logger: zap.NewNop()})
	harness.Check(t, err)
	t.Cleanup(func() { client.Close() })
	_, err = client.KV.Get(harness.Within(t, patience), "ready")
	harness.Check(t, err)
	return client
}

// revokeLeases keeps the leases of one test from making a revision during the next.
func (b *backend) revokeLeases(t *testing.T) {
	eventually(t, "the end of all leases", func(ctx context.Context) error {
		list, err := b.direct.Leases(ctx)
		if err != nil {
			return err
		}
		for _, lease := range list.Leases {
			if _, err := b.direct.Revoke(ctx, lease.ID); err != nil {
				return err
			}
		}
		return nil
	})
}

// store is Kubernetes' etcd3 store under a prefix of its own, with the hooks that the suite asks for.
type store struct {
	storage.Interface
	*backend
	prefix      string
	original    *suite.PrefixTransformer
	transformer *swappable
	reads       *suite.KVRecorder
	lists       *suite.KubernetesRecorder
}

func (b *backend) newStore(t *testing.T) *store {
	t.Cleanup(func() { b.revokeLeases(t) })
	client := b.connect(t)
	s := &store{
		backend:     b,
		prefix:      "/" + t.Name(),
		original:    suite.NewPrefixTransformer([]byte(valuePrefix), false),
		transformer: &swappable{},
		reads:       suite.NewKVRecorder(client.KV),
		lists:       suite.NewKubernetesRecorder(client.Kubernetes),
	}
	s.transformer.swap(s.original)
	client.KV, client.Kubernetes = s.reads, s.lists
	versioner := storage.APIObjectVersioner{}
	inner := etcd3.New(client, b.compactor, b.codec, newPod, newPodList, s.prefix, podsPrefix, podsResource,
		s.transformer, etcd3.NewDefaultLeaseManagerConfig(), etcd3.NewDefaultDecoder(b.codec, versioner), versioner)
	t.Cleanup(inner.Close)
	s.Interface = inner
	return s
}

func (s *store) UpdatePrefixTransformer(modify suite.PrefixTransformerModifier) func() {
	clone := *s.original
	return s.transformer.swap(modify(&clone))
}

func (s *store) CorruptTransformer() func() {
	return s.transformer.swap(etcd3.WithCorruptObjErrorHandlingTransformer(unreadable{s.original}))
}

// checkStored looks at a Pod as it is stored, without the fields that the store derives.
func (s *store) checkStored(ctx context.Context, t *testing.T, key string) {
	response, err := s.direct.Get(ctx, path.Join(s.prefix, key))
	harness.Check(t, err)
	if len(response.Kvs) != 1 {
		t.Fatalf("%s is not stored", key)
	}
	data, sealed := bytes.CutPrefix(response.Kvs[0].Value, []byte(valuePrefix))
	var pod example.Pod
	harness.Check(t, runtime.DecodeInto(s.codec, data, &pod))
	if !sealed || pod.ResourceVersion != "" || pod.SelfLink != "" {
		t.Errorf("%s is stored as %s", key, response.Kvs[0].Value)
	}
}

// checkCalls checks that a list decoded each object once, and doubled its page with each request.
func (s *store) checkCalls(t *testing.T, pageSize, objects uint64) {
	if decoded := s.original.GetReadsAndReset(); decoded != objects {
		t.Errorf("the list decoded %d objects, not %d", decoded, objects)
	}
	want := uint64(1)
	if pageSize > 0 {
		// n requests cover pageSize × (2ⁿ − 1) objects.
		want = uint64(bits.Len64((objects + pageSize - 1) / pageSize))
	}
	if requests := s.reads.GetReadsAndReset(); requests != want {
		t.Errorf("the list of %d objects in pages of %d took %d requests, not %d", objects, pageSize, requests, want)
	}
}

// makeRevision makes one revision outside the store's prefix.
func (s *store) makeRevision(ctx context.Context, t *testing.T) {
	_, err := s.direct.Put(ctx, "elsewhere", t.Name())
	harness.Check(t, err)
}

// compact compacts as kube-apiserver does, and waits until the store has heard of it.
func (s *store) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	harness.Check(t, err)
	count := int64(0)
	if s.CompactRevision() != 0 {
		// No key has the version -1, so this call only learns how many compactions came before.
		count, _, _, err = etcd3.Compact(ctx, s.direct, -1, revision)
		harness.Check(t, err)
	}
	_, _, _, err = etcd3.Compact(ctx, s.direct, count, revision)
	harness.Check(t, err)
	eventually(t, "the news of a compaction", func(context.Context) error {
		if heard := s.CompactRevision(); heard != revision {
			return fmt.Errorf("the store knows of revision %d, not %d", heard, revision)
		}
		return nil
	})
}

// podKeys lists the stored keys, from which the store estimates sizes.
func (s *store) podKeys(ctx context.Context) (keys []string, err error) {
	response, err := s.direct.Get(ctx, s.prefix+podsPrefix+"/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	for _, pair := range response.Kvs {
		keys = append(keys, string(pair.Key))
	}
	return keys, nil
}

// cached puts kube-apiserver's watch cache before the store.
func (s *store) cached(t *testing.T) storage.Interface {
	cache, err := cacher.NewCacherFromConfig(cacher.Config{
		Storage:             s.Interface,
		Versioner:           s.Versioner(),
		GroupResource:       podsResource,
		EventsHistoryWindow: cacher.DefaultEventFreshDuration,
		ResourcePrefix:      podsPrefix,
		KeyFunc:             func(pod runtime.Object) (string, error) { return storage.NamespaceKeyFunc(podsPrefix, pod) },
		GetAttrsFunc:        storage.DefaultNamespaceScopedAttr,
		NewFunc:             newPod,
		NewListFunc:         newPodList,
		Codec:               s.codec,
	})
	harness.Check(t, err)
	t.Cleanup(cache.Stop)
	harness.Check(t, cache.Wait(harness.Within(t, patience)))
	delegator := cacher.NewCacheDelegator(cache, s.Interface)
	t.Cleanup(delegator.Stop)
	return delegator
}

// patientCreates gives each creation a deadline of its own. The test of bookmarks shares the 3 s of
// its watch with 100 creations, and would otherwise depend on the speed of the machine.
type patientCreates struct{ storage.Interface }

func (p patientCreates) Create(_ context.Context, key string, object, out runtime.Object, ttl uint64) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return p.Interface.Create(ctx, key, object, out, ttl)
}

// swappable is a transformer that a test can replace while the store uses it.
type swappable struct {
	current atomic.Pointer[value.Transformer]
}

func (s *swappable) swap(next value.Transformer) (undo func()) {
	previous := s.current.Swap(&next)
	return func() { s.current.Store(previous) }
}

func (s *swappable) TransformFromStorage(ctx context.Context, data []byte, about value.Context) ([]byte, bool, error) {
	return (*s.current.Load()).TransformFromStorage(ctx, data, about)
}

func (s *swappable) TransformToStorage(ctx context.Context, data []byte, about value.Context) ([]byte, error) {
	return (*s.current.Load()).TransformToStorage(ctx, data, about)
}

// unreadable is a transformer that has lost its key.
type unreadable struct{ value.Transformer }

func (unreadable) TransformFromStorage(context.Context, []byte, value.Context) ([]byte, bool, error) {
	return nil, false, errors.New("the key is lost")
}
