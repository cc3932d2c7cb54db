// Package leases runs client-go against two proxies of one ledger.
package leases

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"quorate/tests/compat/harness"
)

const (
	namespace     = "default"
	leaseDuration = 8 * time.Second
	renewDeadline = 5 * time.Second
	retryPeriod   = 250 * time.Millisecond
	patience      = 90 * time.Second
)

// A link is one client's way to a proxy. It can be cut.
type link struct {
	next http.RoundTripper
	cut  atomic.Bool
}

func (l *link) RoundTrip(request *http.Request) (*http.Response, error) {
	if l.cut.Load() {
		return nil, errors.New("the link is cut")
	}
	return l.next.RoundTrip(request)
}

// A setting is two proxies, and the encoding that their clients send.
type setting struct {
	addresses   [2]string
	encoding    string
	contentType string
}

// connect returns a client of one of the proxies, in turn.
func (s setting) connect(t *testing.T, i int) (*coordination.CoordinationV1Client, *link) {
	t.Helper()
	way := &link{}
	config := &rest.Config{Host: "http://" + s.addresses[i%2], QPS: -1}
	config.ContentType = s.contentType
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		way.next = next
		return way
	})
	client, err := coordination.NewForConfig(config)
	harness.Check(t, err)
	return client, way
}

func TestLeases(t *testing.T) {
	ledger := harness.Ledger(t)
	addresses := [2]string{ledger.Proxy(t).Kubernetes, ledger.Proxy(t).Kubernetes}
	// Most of these wait for time to pass, so they run at once whatever the number of cores.
	var group sync.WaitGroup
	for _, s := range []setting{
		{addresses, "json", runtime.ContentTypeJSON},
		{addresses, "protobuf", runtime.ContentTypeProtobuf},
	} {
		for name, test := range map[string]func(*testing.T, setting){
			"LeadersTakeTurns":       leadersTakeTurns,
			"SilentLeaderIsReplaced": silentLeaderIsReplaced,
			"EveryFieldSurvives":     everyFieldSurvives,
			"ErrorsHaveTheirReasons": errorsHaveTheirReasons,
			"OneRacingUpdateWins":    oneRacingUpdateWins,
		} {
			group.Go(func() { t.Run(name+"/"+s.encoding, func(t *testing.T) { test(t, s) }) })
		}
	}
	group.Wait()
}

// A term is one candidate's time as the leader.
type term struct {
	// Done once client-go has told the leader to stop.
	context.Context
	identity string
	link     *link
	resign   func()
}

// elect starts candidates on alternating proxies. Each leads at most once.
func elect(t *testing.T, s setting, name string, candidates int, releaseOnCancel bool) <-chan term {
	terms := make(chan term, candidates)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i := range candidates {
		client, way := s.connect(t, i)
		identity := fmt.Sprint("candidate-", i)
		ctx, resign := context.WithCancel(t.Context())
		t.Cleanup(resign)
		elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
			Lock: &resourcelock.LeaseLock{
				LeaseMeta:  meta.ObjectMeta{Namespace: namespace, Name: name},
				Client:     client,
				LockConfig: resourcelock.ResourceLockConfig{Identity: identity},
			},
			LeaseDuration:   leaseDuration,
			RenewDeadline:   renewDeadline,
			RetryPeriod:     retryPeriod,
			ReleaseOnCancel: releaseOnCancel,
			Callbacks: leaderelection.LeaderCallbacks{
				OnStartedLeading: func(ctx context.Context) { terms <- term{ctx, identity, way, resign} },
				OnStoppedLeading: func() {},
			},
		})
		harness.Check(t, err)
		running.Go(func() { elector.Run(ctx) })
	}
	return terms
}

func next(t *testing.T, terms <-chan term) term {
	t.Helper()
	select {
	case leader := <-terms:
		return leader
	case <-time.After(patience):
		t.Fatalf("no leader within %v", patience)
		return term{}
	}
}

// leadsAlone checks that for a while, leader stays and nobody joins it.
func leadsAlone(t *testing.T, leader term, terms <-chan term, while time.Duration) {
	t.Helper()
	select {
	case rival := <-terms:
		t.Fatalf("%s and %s both lead", leader.identity, rival.identity)
	case <-leader.Done():
		t.Fatalf("%s is connected, but lost its Lease", leader.identity)
	case <-time.After(while):
	}
}

func leadersTakeTurns(t *testing.T, s setting) {
	const candidates = 4
	name := "turns-" + s.encoding
	terms := elect(t, s, name, candidates, true)
	for turn := range candidates {
		leader := next(t, terms)
		leadsAlone(t, leader, terms, 4*retryPeriod)
		client, _ := s.connect(t, turn)
		lease, err := client.Leases(namespace).Get(t.Context(), name, meta.GetOptions{})
		harness.Check(t, err)
		if spec := lease.Spec; *spec.HolderIdentity != leader.identity || int(*spec.LeaseTransitions) != turn {
			t.Fatalf("%s leads in turn %d, but the Lease says %v", leader.identity, turn, &spec)
		}
		leader.resign()
	}
}

func silentLeaderIsReplaced(t *testing.T, s setting) {
	terms := elect(t, s, "silent-"+s.encoding, 3, false)
	old := next(t, terms)
	leadsAlone(t, old, terms, leaseDuration+2*time.Second)
	old.link.cut.Store(true)
	leader := next(t, terms)
	if old.Err() == nil {
		t.Fatalf("%s leads, but %s has not stopped", leader.identity, old.identity)
	}
	leadsAlone(t, leader, terms, 4*retryPeriod)
}
