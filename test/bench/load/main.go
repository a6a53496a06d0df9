// Command load drives an S3 endpoint as warp does (signed chunks of 64 KiB, a key for each object), where there is no
// warp. It allocates little and hashes a body once, so that on a machine which also runs the server it takes less from
// that. It prints one line of JSON: operations and MiB a second, p50 and p99.
//
//	load -hosts 127.0.0.1:9000 -bucket b -op put -size 4096
//	load -hosts 127.0.0.1:9000 -bucket b -op get -size 4096 -objects 5000
//	load -hosts 127.0.0.1:9000 -bucket b -op versions -objects 5000
//	load -hosts 127.0.0.1:9000 -bucket b -op delete -objects 5000
//
// list, versions and delete take a thousand keys at once, and count keys. With -pids it also prints the processor time of the
// server for each operation or key.
package main

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// options are what is asked for.
type options struct {
	hosts       []string
	bucket, op  string
	size        int
	objects     int64 // there are, for get and stat; keys are numbers from 1 on
	clients     int
	duration    time.Duration
	rate        float64 // operations a second of all clients; 0: as many as they can
	fresh       bool    // a new connection for each
	secure      bool    // TLS
	contentMD5  bool
	access, key string
	keys        int64 // how many different ones a put writes; 0: one for each object
	prefixes    int64 // number of prefixes that the keys use in turn
	skip        int64 // number of keys before the first one
	versioned   bool
	pids        string // of the server's processes
	settle      time.Duration
	upload      *upload // for the operation part
}

func main() {
	var o options
	var hosts string
	flag.StringVar(&hosts, "hosts", "127.0.0.1:9000", "host:port, several with commas: clients use them in turn")
	flag.StringVar(&o.bucket, "bucket", "load", "is made if it is not there")
	flag.StringVar(&o.op, "op", "put", "put, part, get, stat, list, versions or delete")
	flag.IntVar(&o.size, "size", 4096, "bytes of an object")
	flag.Int64Var(&o.objects, "objects", 0, "how many a put before has made; a put ends when it has made so many")
	flag.IntVar(&o.clients, "clients", 16, "")
	flag.DurationVar(&o.duration, "duration", 10*time.Second, "")
	flag.Float64Var(&o.rate, "rate", 0, "operations a second of all clients; 0: as many as they can")
	flag.BoolVar(&o.fresh, "fresh", false, "a new connection for each operation")
	flag.BoolVar(&o.secure, "tls", false, "with TLS, whatever the server's certificate says")
	flag.BoolVar(&o.contentMD5, "md5", false, "a put or part sends Content-MD5")
	flag.StringVar(&o.access, "access-key", "", "")
	flag.StringVar(&o.key, "secret-key", "", "")
	flag.Int64Var(&o.keys, "keys", 0, "of the objects: a put begins again at the first after so many; 0: one for each object")
	flag.Int64Var(&o.prefixes, "prefixes", 1, "number of prefixes that the keys use in turn")
	flag.Int64Var(&o.skip, "skip", 0, "number of keys before the first one, to continue an earlier put")
	flag.BoolVar(&o.versioned, "versioned", false, "the bucket keeps versions from now on")
	flag.StringVar(&o.pids, "pids", "", "processes of the server, with commas between them")
	flag.DurationVar(&o.settle, "settle", 0, "how much longer the server's processor time counts: for what it does afterwards")
	flag.Parse()
	o.hosts = strings.Split(hosts, ",")
	if err := run(&o); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

// result is what is printed.
type result struct {
	Ops     float64 `json:"ops"` // a second
	MiB     float64 `json:"mib"` // a second
	P50     string  `json:"p50"`
	P99     string  `json:"p99"`
	Objects int64   `json:"objects"`           // operations that were done
	CPU     float64 `json:"cpu_us,omitempty"`  // of the server, for each
	Busiest float64 `json:"busiest,omitempty"` // CPU time of the busiest process, divided by the average
}

func run(o *options) error {
	if o.op != "put" && o.op != "part" && o.objects <= 0 {
		return fmt.Errorf("%s needs -objects: how many there are", o.op)
	}
	s := newSigner(o.access, o.key, time.Now())
	first := o.newClient(o.hosts[0], false)
	if status, err := first.do(s.request("PUT", o.hosts[0], "/"+o.bucket, nil, false), false); err != nil || status != "200" && status != "409" {
		return fmt.Errorf("bucket %s: status %s, %v", o.bucket, status, err)
	}
	if o.versioned {
		if err := o.enableVersions(first, s); err != nil {
			return err
		}
	}
	var body *body
	if o.op == "put" || o.op == "part" {
		body = newBody(o.size)
		if o.contentMD5 {
			sum := md5.Sum(body.data)
			body.md5 = base64.StdEncoding.EncodeToString(sum[:])
		}
	}
	if o.op == "part" {
		var err error
		if o.upload, err = o.beginUpload(first, s, body); err != nil {
			return err
		}
	}
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex
		took   []time.Duration
		failed error
		keys   atomic.Int64
	)
	before, err := o.cpu()
	if err != nil {
		return err
	}
	began := time.Now()
	for n := range o.clients {
		wg.Go(func() {
			mine, err := o.client(n, began, s, body, &keys)
			mu.Lock()
			defer mu.Unlock()
			took = append(took, mine...)
			if err != nil {
				failed = err
			}
		})
	}
	wg.Wait()
	if failed != nil {
		return failed
	}
	slices.Sort(took)
	done := int64(len(took))
	if o.op == "list" || o.op == "versions" || o.op == "delete" {
		done *= pageKeys
	}
	ops := float64(done) / time.Since(began).Seconds()
	r := result{Ops: ops, P50: ms(took, 50), P99: ms(took, 99), Objects: done}
	time.Sleep(o.settle)
	after, err := o.cpu()
	if err != nil {
		return err
	}
	var sum, most time.Duration
	for i := range after {
		sum, most = sum+after[i]-before[i], max(most, after[i]-before[i])
	}
	r.CPU = float64(sum.Microseconds()) / float64(max(done, 1))
	if len(after) > 1 && sum > 0 {
		r.Busiest = float64(most) * float64(len(after)) / float64(sum)
	}
	if body != nil || o.op == "get" {
		r.MiB = ops * float64(o.size) / (1 << 20)
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

func ms(sorted []time.Duration, percent int) string {
	if len(sorted) == 0 {
		return "?"
	}
	return fmt.Sprintf("%.1fms", float64(sorted[len(sorted)*percent/100].Microseconds())/1000)
}

// client is one of them: it answers how long each of its operations took.
func (o *options) client(n int, began time.Time, s *signer, b *body, keys *atomic.Int64) (took []time.Duration, err error) {
	host := o.hosts[n%len(o.hosts)]
	switch o.op {
	case "list":
		return o.list(host, s, began)
	case "versions":
		return o.versions(host, s, began)
	case "delete":
		return o.delete(host, s, keys)
	}
	c := o.newClient(host, o.fresh)
	defer c.close()
	next, every := began, time.Duration(0)
	if o.rate > 0 {
		every = time.Duration(float64(o.clients) / o.rate * float64(time.Second))
		next = began.Add(every * time.Duration(n) / time.Duration(o.clients))
	}
	for i := int64(0); time.Since(began) < o.duration; i++ {
		if every > 0 {
			time.Sleep(time.Until(next))
			next = next.Add(every)
		}
		var req net.Buffers
		switch o.op {
		case "put":
			number := keys.Add(1)
			if o.objects > 0 && number > o.objects {
				return took, nil
			}
			req = s.request("PUT", host, "/"+o.bucket+"/"+o.keyOf(number), b, o.fresh)
		case "part":
			req = o.upload.part(s, host, keys.Add(1))
		case "get", "stat":
			method := map[string]string{"get": "GET", "stat": "HEAD"}[o.op]
			req = s.request(method, host, "/"+o.bucket+"/"+o.keyOf(1+(int64(n)*7919+i*31)%o.objects), nil, o.fresh)
		}
		at := time.Now()
		status, err := c.do(req, o.op == "stat")
		if err != nil {
			return took, err
		}
		if status != "200" {
			return took, fmt.Errorf("%s: status %s: %s", o.op, status, c.first)
		}
		took = append(took, time.Since(at))
	}
	return took, nil
}
