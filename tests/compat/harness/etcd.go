package harness

import (
	"net"
	"os"
	"os/exec"
	"testing"
)

// IsControl says whether COMPAT_CONTROL=1 asks for the real server in place of the proxy, which tests the tests.
func IsControl() bool { return os.Getenv("COMPAT_CONTROL") == "1" }

// FreeAddresses returns different addresses on loopback, for programs that cannot listen on port 0.
func FreeAddresses(t testing.TB, count int) (addresses []string) {
	t.Helper()
	for range count {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		Check(t, err)
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses
}

// Etcd starts the program in ETCD_BINARY as a cluster of one, and returns its IP:PORT without waiting.
// With an identity, it demands certificates of that identity's authority.
func Etcd(t testing.TB, identity *Identity, more ...string) string {
	t.Helper()
	addresses := FreeAddresses(t, 2)
	clients, peers := "http://"+addresses[0], "http://"+addresses[1]
	if identity != nil {
		clients = "https://" + addresses[0]
		more = append(more, "--cert-file", identity.Cert, "--key-file", identity.Key,
			"--client-cert-auth", "--trusted-ca-file", identity.Trust)
	}
	args := []string{"--data-dir", t.TempDir(), "--listen-client-urls", clients, "--advertise-client-urls", clients,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default=" + peers}
	Start(t, EtcdCommand(t, append(args, more...)...))
	return addresses[0]
}

// EtcdCommand prepares the program in ETCD_BINARY.
func EtcdCommand(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	command := exec.Command(Program(t, "ETCD_BINARY"), args...)
	// etcd reads settings from the environment.
	command.Env = []string{}
	return command
}
