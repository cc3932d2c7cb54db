// Usage: election ADDRESS NAME
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	client, err := clientv3.NewFromURL(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	// The session renews its lease. If this program dies, the lease ends after 5 s.
	session, err := concurrency.NewSession(client, concurrency.WithTTL(5))
	if err != nil {
		log.Fatal(err)
	}
	election := concurrency.NewElection(session, "/shop/leader")
	if err := election.Campaign(context.Background(), os.Args[2]); err != nil {
		log.Fatal(err)
	}
	// Send the fence with all work, so that others can refuse a former leader.
	fmt.Println(os.Args[2], "leads with fence", election.Rev())
	<-session.Done()
	log.Fatal("the lease is lost")
}
