package leases

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"

	"quorate/tests/compat/harness"
)

func to[T any](value T) *T { return &value }

// both returns a client of each proxy.
func (s setting) both(t *testing.T) (coordination.LeaseInterface, coordination.LeaseInterface) {
	first, _ := s.connect(t, 0)
	second, _ := s.connect(t, 1)
	return first.Leases(namespace), second.Leases(namespace)
}

// With protobuf, this compares the proxy's field numbers with those of Kubernetes.
func everyFieldSurvives(t *testing.T, s setting) {
	writer, reader := s.both(t)
	sent := &v1.Lease{
		ObjectMeta: meta.ObjectMeta{
			GenerateName: "fields-",
			Namespace:    namespace,
			Labels:       map[string]string{"label": "one", "empty": ""},
			Annotations:  map[string]string{"annotation": "two"},
			OwnerReferences: []meta.OwnerReference{{
				APIVersion: "v1", Kind: "Pod", Name: "owner", UID: "its-uid",
				Controller: to(true), BlockOwnerDeletion: to(false),
			}},
		},
		Spec: v1.LeaseSpec{
			HolderIdentity:       to("holder"),
			LeaseDurationSeconds: to[int32](15),
			AcquireTime:          to(meta.NewMicroTime(time.Unix(1_700_000_000, 0))),
			RenewTime:            to(meta.NewMicroTime(time.Unix(1_700_000_001, 123_456_000))),
			LeaseTransitions:     to[int32](3),
			Strategy:             to(v1.OldestEmulationVersion),
			PreferredHolder:      to("heir"),
		},
	}
	created, err := writer.Create(t.Context(), sent, meta.CreateOptions{})
	harness.Check(t, err)
	if created.UID == "" || created.ResourceVersion == "" || created.CreationTimestamp.IsZero() {
		t.Fatalf("the server's fields are missing: %v", created)
	}
	sent.Name, sent.UID = created.Name, created.UID
	sent.ResourceVersion, sent.CreationTimestamp = created.ResourceVersion, created.CreationTimestamp
	read, err := reader.Get(t.Context(), sent.Name, meta.GetOptions{})
	harness.Check(t, err)
	// An update without changes keeps the resourceVersion.
	updated, err := reader.Update(t.Context(), read, meta.UpdateOptions{})
	harness.Check(t, err)
	for _, got := range []*v1.Lease{created, read, updated} {
		if !equality.Semantic.DeepEqual(got, sent) {
			t.Fatalf("got %v, want %v", got, sent)
		}
	}
}

func errorsHaveTheirReasons(t *testing.T, s setting) {
	first, second := s.both(t)
	ctx, name := t.Context(), "errors-"+s.encoding
	fails := func(err error, reason meta.StatusReason) {
		t.Helper()
		if errors.ReasonForError(err) != reason || errors.IsUnexpectedServerError(err) {
			t.Fatalf("got %#v, want a Status with the reason %s", err, reason)
		}
	}
	_, err := first.Get(ctx, name, meta.GetOptions{})
	fails(err, meta.StatusReasonNotFound)
	_, err = first.Create(ctx, &v1.Lease{ObjectMeta: meta.ObjectMeta{Name: "Capital"}}, meta.CreateOptions{})
	fails(err, meta.StatusReasonInvalid)
	blank := &v1.Lease{ObjectMeta: meta.ObjectMeta{Name: name}}
	kept := &v1.Lease{ObjectMeta: meta.ObjectMeta{Name: name, Finalizers: []string{"example.com/keep"}}}
	_, err = first.Create(ctx, kept, meta.CreateOptions{})
	fails(err, meta.StatusReasonInvalid)
	old, err := first.Create(ctx, blank, meta.CreateOptions{})
	harness.Check(t, err)
	_, err = second.Create(ctx, blank, meta.CreateOptions{})
	fails(err, meta.StatusReasonAlreadyExists)

	old.Spec.HolderIdentity = to("holder")
	current, err := second.Update(ctx, old, meta.UpdateOptions{})
	harness.Check(t, err)
	_, err = first.Update(ctx, old, meta.UpdateOptions{})
	fails(err, meta.StatusReasonConflict)
	_, err = first.List(ctx, meta.ListOptions{})
	fails(err, meta.StatusReasonMethodNotAllowed)

	fails(first.Delete(ctx, name, *meta.NewRVDeletionPrecondition(old.ResourceVersion)), meta.StatusReasonConflict)
	fails(first.Delete(ctx, name, *meta.NewPreconditionDeleteOptions("another")), meta.StatusReasonConflict)
	fails(first.Delete(ctx, name, meta.DeleteOptions{DryRun: []string{meta.DryRunAll}}), meta.StatusReasonBadRequest)
	exact := &meta.Preconditions{UID: &current.UID, ResourceVersion: &current.ResourceVersion}
	harness.Check(t, first.Delete(ctx, name, meta.DeleteOptions{Preconditions: exact}))
	fails(second.Delete(ctx, name, meta.DeleteOptions{}), meta.StatusReasonNotFound)
}

func oneRacingUpdateWins(t *testing.T, s setting) {
	first, second := s.both(t)
	lease, err := first.Create(t.Context(), &v1.Lease{ObjectMeta: meta.ObjectMeta{GenerateName: "race-"}}, meta.CreateOptions{})
	harness.Check(t, err)
	var winners atomic.Int32
	var group sync.WaitGroup
	for i, client := range []coordination.LeaseInterface{first, second, first, second, first, second} {
		mine := lease.DeepCopy()
		mine.Spec.LeaseTransitions = to(int32(i))
		group.Go(func() {
			if _, err := client.Update(t.Context(), mine, meta.UpdateOptions{}); err == nil {
				winners.Add(1)
			} else if !errors.IsConflict(err) {
				t.Error(err)
			}
		})
	}
	group.Wait()
	if n := winners.Load(); n != 1 {
		t.Errorf("%d updates of one resourceVersion succeeded", n)
	}
}
