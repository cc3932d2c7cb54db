package faults

import (
	"context"
	"io"
	"net"
	"path"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"quorate/tests/compat/harness"
)

// hook returns the message to pass on, or nil for none. While it blocks, later messages of the same
// call and direction wait.
type hook func(*call, message) message

// script says how a relay differs from an honest gateway. Each field may be nil.
type script struct {
	request, answer hook
}

// call is one gRPC call through a relay.
type call struct {
	context.Context
	// method is the name without the service, such as "Subscribe".
	method string
	// first is the call's first request.
	first   message
	sending sync.Mutex
	client  grpc.ServerStream
}

// reply sends the client a message that the replica has not sent.
func (c *call) reply(answer message) error {
	c.sending.Lock()
	defer c.sending.Unlock()
	return c.client.SendMsg(&answer)
}

func (h hook) on(c *call, m message) message {
	if h == nil {
		return m
	}
	return h(c, m)
}

// raw is a gRPC codec that leaves messages encoded.
type raw struct{}

func (raw) Name() string                  { return "proto" }
func (raw) Marshal(v any) ([]byte, error) { return *v.(*message), nil }
func (raw) Unmarshal(data []byte, v any) error {
	*v.(*message) = append(message{}, data...)
	return nil
}

const service = "/quorate.v1.Ledger/"

// dial connects to a gateway, and returns the connection and the gateway's status.
func dial(t testing.TB, gateway string) (*grpc.ClientConn, message) {
	t.Helper()
	connection, err := grpc.NewClient("passthrough:///"+gateway, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(raw{})))
	harness.Check(t, err)
	t.Cleanup(func() { connection.Close() })
	var status message
	harness.Check(t, connection.Invoke(harness.Within(t, patience), service+"GetStatus", &message{}, &status))
	return connection, status
}

// relay puts a mock gateway on loopback in front of a real one, and returns the mock's address.
func relay(t testing.TB, gateway string, s script) string {
	t.Helper()
	replica, _ := dial(t, gateway)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Check(t, err)
	handle := func(_ any, client grpc.ServerStream) error { return s.serve(client, replica) }
	server := grpc.NewServer(grpc.ForceServerCodec(raw{}), grpc.UnknownServiceHandler(handle), grpc.WaitForHandlers(true))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func (s script) serve(client grpc.ServerStream, replica *grpc.ClientConn) error {
	method, _ := grpc.MethodFromServerStream(client)
	c := &call{Context: client.Context(), method: path.Base(method), client: client}
	if err := client.RecvMsg(&c.first); err != nil {
		return err
	}
	headers, _ := metadata.FromIncomingContext(c)
	both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	upstream, err := replica.NewStream(metadata.NewOutgoingContext(c, headers), both, method)
	if err != nil {
		return err
	}
	// The client sends a second transaction only after the headers, which a replica sends at once.
	if c.method == "SubmitStream" {
		if err := client.SendHeader(nil); err != nil {
			return err
		}
	}
	go func() {
		defer upstream.CloseSend()
		for request, err := c.first, error(nil); err == nil; err = client.RecvMsg(&request) {
			if passed := s.request.on(c, request); passed != nil && upstream.SendMsg(&passed) != nil {
				return
			}
		}
	}()
	for {
		var answer message
		if err := upstream.RecvMsg(&answer); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if answer = s.answer.on(c, answer); answer != nil {
			if err := c.reply(answer); err != nil {
				return err
			}
		}
	}
}

// relays puts a mock with the same script in front of each gateway.
func relays(t testing.TB, gateways []string, s script) (addresses []string) {
	t.Helper()
	for _, gateway := range gateways {
		addresses = append(addresses, relay(t, gateway, s))
	}
	return addresses
}
