// Command control is the control of test/bench/tail.sh: an HTTP server that stores nothing, and has neither locks nor
// background work. It only uses the CPU like a small PUT does, so its tail latency is caused by the machine.
package main

import (
	"crypto/sha256"
	"flag"
	"io"
	"log"
	"net/http"
	"sync"
)

const (
	steps      = 3        // of a PUT: shards, logs, states
	goroutines = 5        // in each step, one for each replica
	hashBytes  = 50 << 10 // work of one goroutine: about 30 µs with SHA instructions
)

func main() {
	listen := flag.String("listen", "127.0.0.1:9730", "address to listen on")
	flag.Parse()
	data := make([]byte, hashBytes)
	log.Fatal(http.ListenAndServe(*listen, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		for range steps {
			var step sync.WaitGroup
			for range goroutines {
				step.Go(func() { sha256.Sum256(data) })
			}
			step.Wait()
		}
	})))
}
