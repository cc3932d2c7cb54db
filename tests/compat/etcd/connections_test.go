package etcd

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/health/grpc_health_v1"

	"quorate/tests/compat/harness"
)

func TestAnyAuthorityAndGzip(t *testing.T) {
	addresses, _ := servers(t, 1)
	authorities := []string{"#initially=[http://127.0.0.1:2379;http://127.0.0.1:22379]", "/run/étcd.sock", "/home/zoë/state/sockets/etcd.socket",
		strings.Repeat("/long", 100)}
	// The letters make Go choose the Huffman code.
	for sign := ' '; sign <= '~'; sign++ {
		authorities = append(authorities, "/aaaaaaaaaaaa"+string(sign)+"a")
	}
	for _, authority := range authorities {
		link, err := grpc.NewClient(addresses[0], grpc.WithAuthority(authority), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name), grpc.WaitForReady(true)))
		harness.Check(t, err)
		ctx := harness.Within(t, patience)
		_, err = pb.NewKVClient(link).Range(ctx, &pb.RangeRequest{Key: []byte("a")})
		if err != nil {
			t.Fatalf("%q: %v", authority, err)
		}
		// This call refers to the first one's headers.
		health, err := grpc_health_v1.NewHealthClient(link).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
		if health.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING {
			t.Fatalf("%q: %v, %v", authority, health, err)
		}
		link.Close()
	}
}

func TestAClientThatSyncsKeepsItsFailover(t *testing.T) {
	ledger, addresses := harness.Ledger(t), harness.FreeAddresses(t, 2)
	start := func(address string) *harness.Process {
		all := "http://" + addresses[0] + ",http://" + addresses[1]
		process, _ := harness.StartAndRead(t, ledger.Command("proxy", "--etcd", address, "--advertise", all))
		return process
	}
	first := start(addresses[0])
	start(addresses[1])
	client := connect(t, addresses[0])
	harness.Check(t, client.Sync(harness.Within(t, patience)))
	first.Kill()
	_, err := client.Get(harness.Within(t, patience), "a", clientv3.WithCountOnly())
	harness.Check(t, err)
}
