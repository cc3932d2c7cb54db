package patroni

import (
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// COMPAT_CONTROL=1 runs this test on a real etcd.
func TestTheLeaderLogsInAndOutlastsRestarts(t *testing.T) {
	servers := harness.StartGuarded(t)
	member := newHost(t).startWith(t, "only", "127.0.0.2", "etcd3",
		section{"hosts": servers.Addresses, "username": harness.User, "password": harness.Password})
	harness.Await(t, "the member to lead", member.takesWrites)
	// A demotion would restart PostgreSQL.
	const started = "SELECT pg_postmaster_start_time()"
	before := member.must(t, started)
	leadsFor := func(period time.Duration) {
		for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(time.Second) {
			if !member.takesWrites() || member.must(t, started) != before {
				t.Fatal("the member has stopped leading")
			}
		}
	}
	for number := range servers.Addresses {
		servers.Restart(t, number, func() { leadsFor(ttl / 2) })
		leadsFor(ttl / 4)
	}
	servers.ResetPassword()
	leadsFor(ttl + 2*time.Second)
	if leader := member.leader(t); leader != "only" {
		t.Fatalf("the leader is %q", leader)
	}
}
