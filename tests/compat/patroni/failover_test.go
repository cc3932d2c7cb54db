// Package patroni lets Patroni fail PostgreSQL over, with each member on a proxy of its own.
//
// PYTHON_BINARY names the Python of a virtual environment that has the packages of ../requirements.txt.
// POSTGRES_BIN names the folder of initdb, postgres and psql.
package patroni

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// ttl is the shortest that Patroni accepts for the leader's key.
const ttl = 20 * time.Second

func TestFailover(t *testing.T) {
	host := newHost(t)
	ledger := harness.Ledger(t)
	one, two := ledger.Proxy(t), ledger.Proxy(t)
	harness.Together(t, map[string]func(*testing.T){
		"etcd3":  func(t *testing.T) { failover(t, host, "etcd3", one.Etcd, two.Etcd) },
		"consul": func(t *testing.T) { failover(t, host, "consul", one.Consul, two.Consul) },
	})
}

func failover(t *testing.T, host *host, store, firstProxy, secondProxy string) {
	first := host.start(t, "first", "127.0.0.2", store, firstProxy)
	harness.Await(t, "the first member to lead", first.takesWrites)
	first.must(t, "CREATE TABLE notes (note text); INSERT INTO notes VALUES ('before')")

	second := host.start(t, "second", "127.0.0.3", store, secondProxy)
	harness.Await(t, "the second member to follow", func() bool { return second.is("replica") })
	first.must(t, "INSERT INTO notes VALUES ('streamed')")
	const notes = "SELECT string_agg(note, ' ' ORDER BY note) FROM notes"
	harness.Await(t, "the second member to catch up", func() bool {
		got, _ := second.query(notes)
		return got == "before streamed"
	})

	for end := time.Now().Add(ttl + 2*time.Second); time.Now().Before(end); time.Sleep(time.Second) {
		if leader := second.leader(t); leader != "first" {
			t.Fatalf("the first member is alive, but the second sees the leader %q", leader)
		}
	}

	first.crash()
	crashed := time.Now()
	harness.Await(t, "the second member to take over", second.takesWrites)
	t.Logf("the failover took %v", time.Since(crashed).Round(time.Second))
	second.must(t, "INSERT INTO notes VALUES ('then')")
	if got, leader := second.must(t, notes), second.leader(t); got != "before streamed then" || leader != "second" {
		t.Fatalf("after the failover, the notes are %q and the leader is %q", got, leader)
	}
}

var client = http.Client{Timeout: harness.Patience}

// is asks one of Patroni's health checks.
func (m *member) is(role string) bool {
	response, err := client.Get("http://" + m.api + "/" + role)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// takesWrites asks PostgreSQL too, because Patroni calls a member primary before its promotion ends.
func (m *member) takesWrites() bool {
	recovers, _ := m.query("SELECT pg_is_in_recovery()")
	return recovers == "f" && m.is("primary")
}

// leader returns the leader that the member finds in the store.
func (m *member) leader(t *testing.T) string {
	t.Helper()
	response, err := client.Get("http://" + m.api + "/cluster")
	harness.Check(t, err)
	defer response.Body.Close()
	var cluster struct{ Members []struct{ Name, Role string } }
	harness.Check(t, json.NewDecoder(response.Body).Decode(&cluster))
	for _, member := range cluster.Members {
		if member.Role == "leader" {
			return member.Name
		}
	}
	return ""
}
