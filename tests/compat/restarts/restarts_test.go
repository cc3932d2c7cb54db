// Package restarts shows that watches and locks outlive the death of a proxy, as they do that of etcd.
package restarts

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
)

const blocks = 1000

// A server can be killed, and started again at its address.
type server struct {
	address string
	// other also leads to the keys, and stays up. A single etcd has none.
	other   string
	process *harness.Process
	start   func() *harness.Process
}

// proxy has so little history that the test's writes flush it.
func proxy(t *testing.T) *server {
	ledger := harness.Ledger(t)
	first := ledger.Proxy(t, "--history-mib", "1")
	start := func() *harness.Process {
		process, _ := harness.StartAndRead(t, ledger.Command("proxy", "--etcd", first.Etcd, "--history-mib", "1"))
		return process
	}
	return &server{first.Etcd, ledger.Proxy(t).Etcd, first.Process, start}
}

func etcd(t *testing.T) *server {
	addresses, dir := harness.FreeAddresses(t, 2), t.TempDir()
	address, clients, peers := addresses[0], "http://"+addresses[0], "http://"+addresses[1]
	start := func() *harness.Process {
		process := harness.Start(t, harness.EtcdCommand(t, "--data-dir", dir,
			"--listen-client-urls", clients, "--advertise-client-urls", clients,
			"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers,
			"--initial-cluster", "default="+peers, "--log-level", "error"))
		harness.Await(t, "etcd", func() bool {
			response, err := http.Get(clients + "/health")
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		})
		return process
	}
	return &server{address, "", start(), start}
}

func onBoth(t *testing.T, test func(*testing.T, *server)) {
	t.Run("etcd", func(t *testing.T) { test(t, etcd(t)) })
	t.Run("proxy", func(t *testing.T) { test(t, proxy(t)) })
}

type object = map[string]any

// post sends requests to etcd's JSON interface, and returns the stream of answers.
func post(t *testing.T, address, path string, requests ...object) io.ReadCloser {
	t.Helper()
	var body bytes.Buffer
	for _, request := range requests {
		harness.Check(t, json.NewEncoder(&body).Encode(request))
	}
	request, err := http.NewRequestWithContext(harness.Within(t, harness.Patience), "POST", "http://"+address+"/v3/"+path, &body)
	harness.Check(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	harness.Check(t, err)
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		t.Fatalf("%s: %s %s", path, response.Status, text)
	}
	return response.Body
}

func put(t *testing.T, address, key, value string) {
	t.Helper()
	post(t, address, "kv/put", object{"key": []byte(key), "value": []byte(value)}).Close()
}

func etcdctl(t *testing.T, address string, args ...string) *exec.Cmd {
	command, limit := exec.Command(harness.Program(t, "ETCDCTL_BINARY"), args...), harness.Patience.String()
	command.Env = []string{"PATH=" + os.Getenv("PATH"), "ETCDCTL_ENDPOINTS=" + address,
		"ETCDCTL_DIAL_TIMEOUT=" + limit, "ETCDCTL_COMMAND_TIMEOUT=" + limit}
	return command
}

func run(t *testing.T, address string, args ...string) []string {
	t.Helper()
	output, err := etcdctl(t, address, args...).Output()
	harness.Check(t, err)
	return strings.Fields(string(output))
}

func TestWatchesAndAStandbyMissNothing(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server) {
		follow := func(args ...string) *harness.Followed { return harness.Follow(t, etcdctl(t, s.address, args...)) }
		holder := run(t, s.address, "lease", "grant", "3600")[1]
		run(t, s.address, "put", "--lease", holder, "job/"+holder, "")
		standby := follow("lock", "--ttl", "600", "job", "echo", "leading")
		harness.Await(t, "the standby to queue", func() bool {
			return len(run(t, s.address, "get", "--prefix", "--keys-only", "job/")) == 2
		})
		quiet, busy := follow("watch", "--rev", "1", "--prefix", "quiet/"), follow("watch", "--rev", "1", "busy")
		put(t, s.address, "quiet/a", "first")
		quiet.Expect(t, "PUT", "quiet/a", "first")
		run(t, s.address, "del", "quiet/a")
		quiet.Expect(t, "DELETE", "quiet/a", "")

		for round, count := range []int{blocks, 0, 10} {
			for i := range count {
				value := fmt.Sprintf("%04000d", i)
				put(t, s.address, "busy", value)
				busy.Expect(t, "PUT", "busy", value)
			}
			s.process.Kill()
			meanwhile := func(address string) {
				put(t, address, "busy", fmt.Sprint("round ", round))
				if round == 1 {
					put(t, address, "quiet/b", "second")
				}
			}
			if s.other != "" {
				meanwhile(s.other)
			}
			if s.process = s.start(); s.other == "" {
				meanwhile(s.address)
			}
			busy.Expect(t, "PUT", "busy", fmt.Sprint("round ", round))
		}
		put(t, s.address, "quiet/c", "third")
		quiet.Expect(t, "PUT", "quiet/b", "second", "PUT", "quiet/c", "third")
		if queue := run(t, s.address, "get", "--prefix", "--keys-only", "job/"); len(queue) != 2 {
			t.Fatalf("the queue is %v", queue)
		}
		run(t, s.address, "lease", "revoke", holder)
		standby.Expect(t, "leading")
	})
}

func TestAWatchOfALongKeyEndsNoOther(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server) {
		watch := func(key string) object { return object{"create_request": object{"key": []byte(key)}} }
		stream := post(t, s.address, "watch", watch("a"), watch(strings.Repeat("k", 9000)), watch(strings.Repeat("k", 1<<20)))
		defer stream.Close()
		answers := json.NewDecoder(stream)
		for i := range 4 {
			if i == 3 {
				put(t, s.address, "a", "1")
			}
			var answer struct {
				Result struct {
					Created, Canceled bool
					Events            []object
				}
			}
			harness.Check(t, answers.Decode(&answer))
			if got := answer.Result; got.Canceled || got.Created != (i < 3) || len(got.Events) != i/3 {
				t.Fatalf("answer %d is %+v", i, got)
			}
		}
	})
}
