package consul

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"quorate/tests/compat/harness"
)

// realConsul starts a single Consul in memory that talks to nobody else, and returns its address.
func realConsul(t *testing.T) string {
	program := harness.Program(t, "CONSUL_BINARY")
	// Consul cannot choose its ports.
	var listeners [3]net.Listener
	var ports []any
	for i := range listeners {
		listeners[i] = must(net.Listen("tcp", "127.0.0.1:0"))(t)
		ports = append(ports, listeners[i].Addr().(*net.TCPAddr).Port)
	}
	for _, listener := range listeners {
		listener.Close()
	}
	settings := fmt.Sprintf(`disable_update_check = true
		connect { enabled = false }
		ports { http = %d, server = %d, serf_lan = %d, serf_wan = -1, dns = -1, grpc = -1 }`, ports...)
	harness.Start(t, exec.Command(program, "agent", "-dev", "-bind=127.0.0.1", "-log-level=error", "-hcl", settings))

	address := listeners[0].Addr().String()
	client := connect(t, address)
	for over := deadline(t); ; time.Sleep(100 * time.Millisecond) {
		// Sessions need the node to be registered.
		if _, _, err := client.Session().Create(nil, nil); err == nil {
			return address
		} else if isClosed(over) {
			t.Fatalf("Consul did not start: %v", err)
		}
	}
}

// A side is Consul or the proxies, with the ids and indexes that it has chosen.
type side struct {
	client    *http.Client
	addresses []string
	sessions  [3]string
	// The last ModifyIndex that was read from each key.
	seen map[string]uint64
}

// A call is a request in which {session} and {index} stand for what differs between the sides.
type call struct {
	method, path, body string
	key                string
	slot               int
}

// An answer has its ids replaced, and its indexes moved out of the text.
type answer struct {
	status  int
	text    string
	indexes []uint64
}

func randomCall(random *rand.Rand, prefix string) call {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	c := call{key: prefix + pick("a", "a/", "a/b", "a/c/d", "ab", "b"), slot: random.IntN(3)}
	kv := "kv/" + c.key
	switch n := random.IntN(20); {
	case n < 8:
		c.method, c.body = http.MethodPut, pick("", "x", "y")
		c.path = kv + "?flags=" + pick("0", "0", "18446744073709551615") + pick("", "", "&cas=0", "&cas={index}",
			"&acquire={session}", "&acquire={session}", "&release={session}", "&release={session}")
	case n < 10:
		c.method, c.path = http.MethodDelete, kv+pick("", "?recurse", "?cas=0", "?cas={index}")
	case n < 18:
		c.method = http.MethodGet
		c.path = pick(kv, kv, kv+"?raw", kv+"?recurse", kv+"?keys", kv+"?keys&separator=/", "kv/"+prefix+"?recurse")
	case n < 19:
		c.method, c.path = http.MethodPut, "session/create"
		c.body = `{"TTL":"1h","LockDelay":"0s","Behavior":"` + pick("release", "delete") + `"}`
	default:
		c.method, c.path = http.MethodPut, pick("session/destroy/{session}", "session/renew/{session}")
	}
	return c
}

func (s *side) send(t *testing.T, turn int, c call) answer {
	id := cmp.Or(s.sessions[c.slot], "00000000-0000-0000-0000-000000000001")
	path := strings.NewReplacer("{session}", id, "{index}", fmt.Sprint(s.seen[c.key])).Replace(c.path)
	url := "http://" + s.addresses[turn%len(s.addresses)] + "/v1/" + path
	request := must(http.NewRequestWithContext(t.Context(), c.method, url, strings.NewReader(c.body)))(t)
	response := must(s.client.Do(request))(t)
	defer response.Body.Close()
	body := must(io.ReadAll(response.Body))(t)
	a := answer{status: response.StatusCode, text: strings.TrimSpace(string(body))}
	switch {
	case a.status != http.StatusOK:
		// The proxy adds advice after the text that clients match on.
		a.text, _, _ = strings.Cut(a.text, ":")
		a.text = strings.ReplaceAll(a.text, id, "{session}")
	case c.path == "session/create":
		var created api.SessionEntry
		harness.Check(t, json.Unmarshal(body, &created))
		s.sessions[c.slot], a.text = created.ID, ""
	case strings.HasPrefix(c.path, "session/renew"):
		var renewed [1]api.SessionEntry
		harness.Check(t, json.Unmarshal(body, &renewed))
		r := renewed[0]
		a.text = fmt.Sprint(r.ID == id, r.Name, r.TTL, r.LockDelay, r.Behavior, r.NodeChecks)
	case strings.Contains(c.path, "?keys"):
		var names []string
		harness.Check(t, json.Unmarshal(body, &names))
		a.text = fmt.Sprintf("%q", names)
	case c.method == http.MethodGet && !strings.HasSuffix(c.path, "?raw"):
		var pairs []api.KVPair
		harness.Check(t, json.Unmarshal(body, &pairs))
		a.text = ""
		for _, p := range pairs {
			s.seen[p.Key] = p.ModifyIndex
			a.indexes = append(a.indexes, p.CreateIndex, p.ModifyIndex)
			a.text += fmt.Sprintf("%q=%#v flags %d locks %d held %t by the slot %t\n",
				p.Key, p.Value, p.Flags, p.LockIndex, p.Session != "", p.Session == id)
		}
		if !strings.Contains(c.path, "?") {
			a.indexes = append(a.indexes, must(strconv.ParseUint(response.Header.Get("X-Consul-Index"), 10, 64))(t))
		}
	}
	return a
}

// TestSameAnswersAsConsul sends random requests to Consul, and in turn to two proxies.
// CONSUL_BINARY names Consul 1.7. COMPAT_SEEDS and COMPAT_REQUESTS set the size.
func TestSameAnswersAsConsul(t *testing.T) {
	seeds := must(strconv.ParseUint(cmp.Or(os.Getenv("COMPAT_SEEDS"), "2"), 10, 64))(t)
	requests := must(strconv.Atoi(cmp.Or(os.Getenv("COMPAT_REQUESTS"), "500")))(t)
	original := []string{realConsul(t)}
	ledger := harness.Ledger(t)
	proxies := []string{ledger.Proxy(t).Consul, ledger.Proxy(t).Consul}
	// Each seed has its own keys and sessions, so they all run at once.
	var group sync.WaitGroup
	for seed := range seeds {
		group.Go(func() {
			t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { compare(t, seed, requests, original, proxies) })
		})
	}
	group.Wait()
}

func compare(t *testing.T, seed uint64, requests int, original, proxies []string) {
	client := &http.Client{Transport: &http.Transport{}, Timeout: patience}
	defer client.CloseIdleConnections()
	theirs := side{client: client, addresses: original, seen: map[string]uint64{}}
	ours := side{client: client, addresses: proxies, seen: map[string]uint64{}}
	random := rand.New(rand.NewPCG(seed, 0))
	matched := map[uint64]uint64{}
	for turn := range requests {
		c := randomCall(random, fmt.Sprintf("seed%d/", seed))
		want, got := theirs.send(t, turn, c), ours.send(t, turn, c)
		agree := got.status == want.status && got.text == want.text
		for i := 0; agree && i < len(want.indexes); i++ {
			for their, our := range matched {
				agree = agree && cmp.Compare(want.indexes[i], their) == cmp.Compare(got.indexes[i], our)
			}
			matched[want.indexes[i]] = got.indexes[i]
		}
		if !agree {
			t.Fatalf("request %d: %+v\nproxy:  %+v\nConsul: %+v", turn, c, got, want)
		}
	}
	t.Logf("%d requests, %d indexes", requests, len(matched))
}
