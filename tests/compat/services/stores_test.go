package services

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"quorate/tests/compat/harness"
)

var lastHost atomic.Int32

// freePorts picks ports for a program that cannot listen on port 0. They lie on a loopback address of
// its own, where neither another program nor an outgoing connection takes them meanwhile.
func freePorts(t *testing.T) (ip string, ports [3]int) {
	ip = fmt.Sprint("127.0.4.", lastHost.Add(1))
	for i := range ports {
		listener, err := net.Listen("tcp", ip+":0")
		harness.Check(t, err)
		defer listener.Close()
		ports[i] = listener.Addr().(*net.TCPAddr).Port
	}
	return ip, ports
}

// start runs a program without the user's settings, which could lead it to other servers.
func start(t *testing.T, variable string, args ...string) *harness.Process {
	command := exec.Command(harness.Program(t, variable), args...)
	command.Dir = t.TempDir()
	command.Env = []string{"HOME=" + command.Dir}
	return harness.Start(t, command)
}

// ask sends one request. If there is no answer, the status is 0 and the text says why.
func ask(method, url, body string, header http.Header) (status int, text string) {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	request.Header = header
	response, err := (&http.Client{Timeout: harness.Patience}).Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(answer)
}

func awaitOK(t *testing.T, method, url string) {
	harness.Await(t, url, func() bool {
		status, _ := ask(method, url, "", nil)
		return status == http.StatusOK
	})
}

func realEtcd(t *testing.T) string {
	address := harness.Etcd(t, nil)
	awaitOK(t, http.MethodGet, "http://"+address+"/health")
	return address
}

func realConsul(t *testing.T, datacenter string) string {
	ip, ports := freePorts(t)
	// In base64, a secret of 400 KB exceeds Consul's default limit for a transaction.
	settings := fmt.Sprintf(`disable_update_check = true
		limits { txn_max_req_len = 1048576, kv_max_value_size = 1048576 }
		connect { enabled = false }
		ports { http = %d, server = %d, serf_lan = %d, serf_wan = -1, dns = -1, grpc = -1 }`, ports[0], ports[1], ports[2])
	start(t, "CONSUL_BINARY", "agent", "-dev", "-bind", ip, "-client", ip, "-datacenter", datacenter, "-hcl", settings)
	address := fmt.Sprint(ip, ":", ports[0])
	// Sessions need the node to be registered.
	awaitOK(t, http.MethodPut, "http://"+address+"/v1/session/create")
	return address
}
