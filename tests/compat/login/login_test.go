// Package login lets etcdctl and jetcd log in at two proxies, which restart in turn.
//
// JETCD_JARS names a folder with the libraries of pom.xml. COMPAT_CONTROL=1 runs the tests on a real etcd.
package login

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// ttl is that of the lease in Driver.java.
const ttl = 20 * time.Second

// question asks for the key of that name.
const question = `{"key": "cXVlc3Rpb24="}`

type clients struct{ *harness.Guarded }

func (c clients) etcdctl(t *testing.T, password string, args ...string) *exec.Cmd {
	command := exec.CommandContext(harness.Within(t, 5*harness.Patience), harness.Program(t, "ETCDCTL_BINARY"), args...)
	limit := harness.Patience.String()
	command.Env = []string{"ETCDCTL_ENDPOINTS=" + strings.Join(c.URLs(), ","), "ETCDCTL_USER=" + harness.User + ":" + password,
		"ETCDCTL_DIAL_TIMEOUT=" + limit, "ETCDCTL_COMMAND_TIMEOUT=" + limit}
	return command
}

func (c clients) jetcd(t *testing.T, password string, args ...string) *exec.Cmd {
	jars := os.Getenv("JETCD_JARS")
	if !filepath.IsAbs(jars) {
		t.Fatal("set JETCD_JARS to the absolute path of the folder with jetcd's libraries")
	}
	first := []string{"-cp", filepath.Join(jars, "*"), "Driver.java", harness.User, password, strings.Join(c.URLs(), ",")}
	command := exec.CommandContext(harness.Within(t, 5*harness.Patience), "java", append(first, args...)...)
	command.Env = []string{}
	return command
}

func prints(t *testing.T, command *exec.Cmd, want string) {
	t.Helper()
	if output, err := command.CombinedOutput(); !strings.Contains(string(output), want) {
		t.Fatalf("%s should print %q, but gave: %v\n%s", command, want, err, output)
	}
}

func TestClientsGoOnWhileEachServerRestarts(t *testing.T) {
	c := clients{harness.StartGuarded(t)}
	java := harness.Follow(t, c.jetcd(t, harness.Password, "follow"))
	java.Expect(t, "following")
	watch := harness.Follow(t, c.etcdctl(t, harness.Password, "watch", "question", "--rev", "2"))
	round := 0
	// ask passes a value from etcdctl through both watches, and back.
	ask := func() {
		t.Helper()
		round++
		value := fmt.Sprint("round-", round)
		// A put fails if the server dies under it, or while etcd elects another leader.
		harness.Await(t, "a read", func() bool { return c.etcdctl(t, harness.Password, "get", "question").Run() == nil })
		prints(t, c.etcdctl(t, harness.Password, "put", "question", value), "OK")
		java.Expect(t, value)
		if watch != nil {
			watch.Expect(t, "PUT", "question", value)
		}
		prints(t, c.etcdctl(t, harness.Password, "get", "answer"), value)
	}
	ask()
	for number := range c.Addresses {
		c.Restart(t, number, ask)
		ask()
	}
	java.StaysSilent(t, ttl+2*time.Second)
	prints(t, c.etcdctl(t, harness.Password, "get", "alive"), "yes")

	// jetcd must log in again by itself, also for its watch. The watch of etcdctl 3.4 cannot. No server dies
	// meanwhile, since a login that breaks off ends jetcd's watch.
	watch.Kill()
	watch = nil
	var login struct{ Token string }
	credentials := fmt.Sprintf(`{"name": %q, "password": %q}`, harness.User, harness.Password)
	harness.Check(t, json.Unmarshal([]byte(post(t, c.URLs()[0]+"/v3/auth/authenticate", "", credentials)), &login))
	c.ResetPassword()
	for _, url := range c.URLs() {
		harness.Await(t, url+" to refuse an earlier token", func() bool {
			return strings.Contains(post(t, url+"/v3/kv/range", login.Token, question), "invalid auth token")
		})
	}
	ask()
}

// post returns the first answer, or the text of an error. etcd keeps the stream of a refused watch open.
func post(t *testing.T, url, token, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(harness.Within(t, harness.Patience), "POST", url, strings.NewReader(body))
	harness.Check(t, err)
	if token != "" {
		request.Header.Set("Authorization", token)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	var answer json.RawMessage
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
		return err.Error()
	}
	return string(answer)
}

func TestNothingWorksWithoutThePassword(t *testing.T) {
	c := clients{harness.StartGuarded(t)}
	const secret, failed = "c2VjcmV0", "authentication failed, invalid user ID or password"
	prints(t, c.jetcd(t, harness.Password, "put", "secret"), "OK")
	prints(t, c.jetcd(t, "wrong", "put", "changed"), failed)
	prints(t, c.etcdctl(t, "wrong", "get", "question"), failed)

	for path, body := range map[string]string{
		"/v3/kv/range":        question,
		"/v3beta/kv/range":    question,
		"/v3/kv/put":          `{"key": "cXVlc3Rpb24=", "prev_kv": true}`,
		"/v3/kv/deleterange":  `{"key": "cXVlc3Rpb24=", "prev_kv": true}`,
		"/v3/kv/txn":          `{"success": [{"request_range": ` + question + `}]}`,
		"/v3/watch":           `{"create_request": {"key": "cXVlc3Rpb24=", "start_revision": 1}}`,
		"/v3/election/leader": `{"name": "cXVlc3Rpb24="}`,
	} {
		for token, want := range map[string]string{"": "user name is empty", "forged.1": "invalid auth token"} {
			if text := post(t, c.URLs()[0]+path, token, body); !strings.Contains(text, want) || strings.Contains(text, secret) {
				t.Errorf("%s with the token %q: %s", path, token, text)
			}
		}
	}
	prints(t, c.etcdctl(t, harness.Password, "get", "question"), "secret")
}
