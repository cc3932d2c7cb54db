// Appends "entry 0", "entry 1" and so on to the topic log, each once. It takes turns between the proxies.
//
//	go run main.go COUNT URL...
//
// Every tenth entry is at first valid for only a second, so that the test can let it expire.
// The programs beside this do the same.
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

const workers = 25

var client = http.Client{Timeout: time.Minute}

func main() {
	count, err := strconv.Atoi(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	var group sync.WaitGroup
	for first := range workers {
		group.Go(func() {
			w := worker{proxies: os.Args[2:], turn: first}
			for number := first; number < count; number += workers {
				w.append(number)
			}
		})
	}
	group.Wait()
}

type worker struct {
	proxies []string
	turn    int
}

func (w *worker) append(number int) {
	for attempt := range 10 {
		validFor := 60_000
		if attempt == 0 && number%10 == 0 {
			validFor = 1_000
		}
		const format = `{"operations":[{"op":"append","topic":"log","entry":"entry %d"}],"valid_for_ms":%d}`
		_, signed := w.post("sign", fmt.Sprintf(format, number, validFor))
		// Only a 409 permits signing again.
		if status, _ := w.post("submit", signed); status == http.StatusOK {
			return
		}
	}
	log.Fatalf("entry %d never commits", number)
}

// post repeats a request until the status is 200 or 409.
func (w *worker) post(route, body string) (int, string) {
	for range 1000 {
		w.turn++
		status, answer, err := send(w.proxies[w.turn%len(w.proxies)]+"/verified/v1/"+route, body)
		switch {
		case err != nil || status == http.StatusServiceUnavailable:
			time.Sleep(50 * time.Millisecond)
		case status == http.StatusOK || status == http.StatusConflict:
			return status, answer
		default:
			log.Fatalf("%s: %s", route, answer)
		}
	}
	panic(route + ": no answer")
}

func send(url, body string) (int, string, error) {
	response, err := client.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	return response.StatusCode, string(answer), err
}
