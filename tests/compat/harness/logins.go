package harness

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The user of every Guarded.
const User, Password = "root", "only-for-this-test"

// Guarded are two proxies that demand a password, or as the control two of three members of a real etcd.
type Guarded struct {
	// Addresses have the form IP:PORT, and stay over restarts.
	Addresses []string
	commands  []func() *exec.Cmd
	processes []*Process
	// ResetPassword sets the same password again, which ends all tokens.
	ResetPassword func()
}

// StartGuarded returns once the servers demand the password.
func StartGuarded(t testing.TB) *Guarded {
	t.Helper()
	g := &Guarded{}
	if IsControl() {
		g.prepareEtcd(t)
	} else {
		g.prepareProxies(t)
	}
	for _, command := range g.commands {
		g.processes = append(g.processes, Start(t, command()))
	}
	g.awaitHealth(t)
	if IsControl() {
		g.etcdctl(t, "", "user", "add", User+":"+Password)
		g.etcdctl(t, "", "auth", "enable")
	}
	return g
}

func (g *Guarded) prepareProxies(t testing.TB) {
	ledger, users := Ledger(t), filepath.Join(t.TempDir(), "users.toml")
	g.Addresses = FreeAddresses(t, 2)
	g.ResetPassword = func() {
		command := ledger.Command("password", "set", User, "--users", users, "--from", "-")
		command.Stdin = strings.NewReader(Password)
		Check(t, command.Run())
	}
	g.ResetPassword()
	for _, address := range g.Addresses {
		g.commands = append(g.commands, func() *exec.Cmd {
			return ledger.Command("proxy", "--etcd", address, "--users", users, "--advertise", strings.Join(g.URLs(), ","))
		})
	}
}

func (g *Guarded) prepareEtcd(t testing.TB) {
	addresses := FreeAddresses(t, 6)
	g.Addresses = addresses[:2]
	g.ResetPassword = func() {
		g.etcdctl(t, Password, "--user", User+":"+Password, "user", "passwd", User, "--interactive=false")
	}
	cluster := fmt.Sprintf("0=http://%s,1=http://%s,2=http://%s", addresses[3], addresses[4], addresses[5])
	for i := range 3 {
		dir, clients, peers := t.TempDir(), "http://"+addresses[i], "http://"+addresses[3+i]
		g.commands = append(g.commands, func() *exec.Cmd {
			return EtcdCommand(t, "--name", fmt.Sprint(i), "--data-dir", dir, "--initial-cluster", cluster,
				"--listen-client-urls", clients, "--advertise-client-urls", clients,
				"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers)
		})
	}
}

func (g *Guarded) etcdctl(t testing.TB, input string, args ...string) {
	t.Helper()
	options := []string{"--endpoints", g.Addresses[0], "--command-timeout", Patience.String(), "--dial-timeout", Patience.String()}
	command := exec.Command(Program(t, "ETCDCTL_BINARY"), slices.Concat(options, args)...)
	command.Env, command.Stdin = []string{}, strings.NewReader(input)
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, output)
	}
}

// URLs returns the addresses with their scheme.
func (g *Guarded) URLs() []string {
	return []string{"http://" + g.Addresses[0], "http://" + g.Addresses[1]}
}

// Restart kills the first or the second server, calls `meanwhile`, and waits until the server is back.
func (g *Guarded) Restart(t testing.TB, number int, meanwhile func()) {
	t.Helper()
	g.processes[number].Kill()
	meanwhile()
	g.processes[number] = Start(t, g.commands[number]())
	g.awaitHealth(t)
}

func (g *Guarded) awaitHealth(t testing.TB) {
	t.Helper()
	for _, url := range g.URLs() {
		Await(t, url+" to be healthy", func() bool {
			response, err := (&http.Client{Timeout: Patience}).Get(url + "/health")
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		})
	}
}
