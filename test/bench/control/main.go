// Command control is the control of test/bench/tail.sh: an HTTP server that stores nothing, and has neither locks nor
// background work. It only uses the CPU like a small PUT does, so its tail latency is caused by the machine.
//
// With -idle, it is the minimal server of compare.py, and does not even do that. A GET returns as many bytes from memory
// as the last PUT had.
package main

import (
	"crypto/sha256"
	"flag"
	"io"
	"log"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
)

const (
	steps      = 3        // of a PUT: shards, logs, states
	goroutines = 5        // in each step, one for each replica
	hashBytes  = 50 << 10 // work of one goroutine: about 30 µs with SHA instructions
)

func main() {
	listen := flag.String("listen", "127.0.0.1:9730", "address to listen on")
	idle := flag.Bool("idle", false, "use no CPU time beyond HTTP")
	flag.Parse()
	var objectBytes atomic.Int64
	piece := make([]byte, 384<<10)
	data := make([]byte, hashBytes)
	log.Fatal(http.ListenAndServe(*listen, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if n, err := strconv.ParseInt(r.Header.Get("X-Amz-Decoded-Content-Length"), 10, 64); err == nil {
			objectBytes.Store(n)
		}
		if left := int(objectBytes.Load()); r.Method == http.MethodGet {
			for w.Header().Set("Content-Length", strconv.Itoa(left)); left > 0; left -= len(piece) {
				_, _ = w.Write(piece[:min(left, len(piece))])
			}
		}
		if *idle {
			return
		}
		for range steps {
			var step sync.WaitGroup
			for range goroutines {
				step.Go(func() { sha256.Sum256(data) })
			}
			step.Wait()
		}
	})))
}
