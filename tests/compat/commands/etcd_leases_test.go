package commands

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// ttl is long enough that a busy machine does not miss a renewal.
const ttl = 10 * time.Second

func (e etcdctl) grant(t *testing.T, period time.Duration) (id string) {
	t.Helper()
	_, err := fmt.Sscanf(e.run(t, "lease", "grant", fmt.Sprint(period.Seconds())), "lease %s granted", &id)
	harness.Check(t, err)
	return id
}

func (e etcdctl) awaitKeys(t *testing.T, prefix string, count int) {
	t.Helper()
	harness.Await(t, fmt.Sprint(count, " keys under ", prefix), func() bool { return e.list(t, prefix).Count == count })
}

func (e etcdTests) revoke(t *testing.T) {
	start := e.one.revision(t)
	id := e.one.grant(t, time.Hour)
	e.one.run(t, "put", "--lease", id, "rented/a", "1")
	e.two.run(t, "put", "--lease", id, "rented/b", "2")
	e.two.run(t, "lease", "keep-alive", "--once", id)
	e.two.prints(t, "found 1 leases "+id, "lease", "list")
	report := e.one.run(t, "lease", "timetolive", "--keys", id)
	for _, part := range []string{"TTL(3600s)", "rented/a", "rented/b"} {
		same(t, report+" has "+part, strings.Contains(report, part), true)
	}

	e.two.run(t, "lease", "revoke", id)
	after := e.one.list(t, "rented/")
	same(t, "keys after the revocation", after.Count, 0)
	same(t, "one revision for each put, and one for the end", after.Header.Revision, start+3)
	e.one.fails(t, "requested lease not found", "put", "--lease", id, "rented/a", "3")
}

func (e etcdTests) leaseExpires(t *testing.T) {
	watch := e.one.follow(t, "watch", "brief", at(e.one.revision(t)))
	id := e.one.grant(t, ttl)
	e.one.run(t, "put", "--lease", id, "brief", "here")
	watch.Expect(t, "PUT", "brief", "here")
	// The lease ages, so that its end shows whether the first proxy has seen the renewal.
	watch.StaysSilent(t, 2*time.Second)
	renewed := time.Now()
	e.two.run(t, "lease", "keep-alive", "--once", id)
	watch.Expect(t, "DELETE", "brief")
	// Only a quiet machine is sure to keep the upper bound.
	timed := os.Getenv("QUORATE_TIMED") == "1"
	if lasted := time.Since(renewed); lasted < ttl || timed && lasted > 3*ttl {
		t.Fatalf("a lease of %v ended %v after its renewal", ttl, lasted)
	}
}

func (e etcdTests) holdersNeverOverlap(t *testing.T) {
	takeTurns(t, [2]tool{e.one.tool, e.two.tool}, "lock", "--ttl=60", "turns", "--", "sh", "-c")
}

func (e etcdTests) killedHolderIsReplaced(t *testing.T) {
	lock := []string{"lock", fmt.Sprint("--ttl=", ttl.Seconds()), "throne"}
	holder := e.one.follow(t, lock...)
	holder.Line(t)
	heir := e.two.follow(t, lock...)
	e.one.awaitKeys(t, "throne/", 2)
	heir.StaysSilent(t, ttl+2*time.Second)
	holder.Kill()
	e.one.prints(t, heir.Line(t), "get", "--prefix", "--keys-only", "throne/")
}

func (e etcdTests) elect(t *testing.T) {
	first := e.one.follow(t, "elect", "chair", "first")
	key := first.Line(t)
	first.Expect(t, "first")
	observer := e.two.follow(t, "elect", "--listen", "chair")
	observer.Expect(t, key, "first")

	second := e.two.follow(t, "elect", "chair", "second")
	e.one.awaitKeys(t, "chair/", 2)
	second.StaysSilent(t, time.Second)
	// On SIGTERM, etcdctl resigns.
	first.Stop()
	e.two.prints(t, "", "get", key)
	key = second.Line(t)
	second.Expect(t, "second")
	observer.Expect(t, key, "second")
}
