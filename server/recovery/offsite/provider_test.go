package offsite_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/test/testkit/provider"
)

// fakeProvider is one bucket with a clock of its own, so that weeks can pass without running the store for them.
type fakeProvider struct {
	conns chan net.Conn
	done  chan struct{}

	mu     sync.Mutex
	files  map[string]fakeFile
	ahead  time.Duration
	puts   []string
	serves func(http.ResponseWriter, *http.Request) bool // in place of the provider; it is called without mu
	before func(*http.Request) (status int)              // 0: the request is served; it is called without mu
	front  http.Handler                                  // gets all requests, if it is not nil
}

type fakeFile struct {
	data    []byte
	written time.Time
}

func newFakeProvider(t *testing.T) *fakeProvider {
	p := &fakeProvider{conns: make(chan net.Conn), done: make(chan struct{}), files: map[string]fakeFile{}}
	server := &http.Server{Handler: p}
	go func() { _ = server.Serve(p) }() // it ends with Close
	t.Cleanup(func() { _ = server.Close() })
	return p
}

func (p *fakeProvider) dial(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case p.conns <- server:
		return client, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

func (p *fakeProvider) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

func (p *fakeProvider) Close() error   { close(p.done); return nil }
func (p *fakeProvider) Addr() net.Addr { return &net.TCPAddr{} }

// with calls fn while no request is served.
func (p *fakeProvider) with(fn func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fn()
}

// names returns the files that begin with a prefix, in order.
func (p *fakeProvider) names(prefix string) (names []string) {
	p.with(func() { names = slices.Sorted(maps.Keys(p.files)) })
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// remove loses the files that begin with a prefix.
func (p *fakeProvider) remove(prefix string) {
	p.with(func() {
		maps.DeleteFunc(p.files, func(name string, _ fakeFile) bool { return strings.HasPrefix(name, prefix) })
	})
}

func (p *fakeProvider) reject(status func(*http.Request) int) { p.with(func() { p.before = status }) }

// takePuts returns how many files with a prefix were written since its last call.
func (p *fakeProvider) takePuts(prefix string) (n int) {
	p.with(func() {
		n = len(slices.DeleteFunc(p.puts, func(name string) bool { return !strings.HasPrefix(name, prefix) }))
		p.puts = nil
	})
	return n
}

// behaveLike gives the provider the habits of a real one. If store is not nil, it has the files from now on.
func (p *fakeProvider) behaveLike(profile provider.Profile, store http.Handler) *provider.Server {
	if store == nil {
		store = http.HandlerFunc(p.serve)
	}
	server := provider.New(profile, sigv4.Keys{AccessKey: "a", SecretKey: "s"})
	p.with(func() { p.front = server.Handler(store) })
	return server
}

func (p *fakeProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var front http.Handler
	if p.with(func() { front = p.front }); front != nil {
		front.ServeHTTP(w, r)
	} else {
		p.serve(w, r)
	}
}

func (p *fakeProvider) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	var before func(*http.Request) int
	var serves func(http.ResponseWriter, *http.Request) bool
	p.with(func() {
		before, serves = p.before, p.serves
		w.Header().Set("Date", time.Now().Add(p.ahead).UTC().Format(http.TimeFormat))
	})
	if serves != nil && serves(w, r) {
		return
	}
	if before != nil {
		if status := before(r); status != 0 {
			w.WriteHeader(status)
			return
		}
	}
	_, name, _ := strings.Cut(r.URL.Path[1:], "/")
	if r.URL.RawQuery != "" && !r.URL.Query().Has("list-type") { // it has neither settings nor versions
		http.Error(w, "<Error><Code>NotImplemented</Code></Error>", http.StatusNotImplemented)
		return
	}
	var file fakeFile
	var found bool
	p.with(func() {
		switch file, found = p.files[name]; r.Method {
		case http.MethodPut:
			p.files[name], p.puts = fakeFile{body, time.Now().Add(p.ahead)}, append(p.puts, name)
		case http.MethodDelete:
			delete(p.files, name)
		}
	})
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
	case name == "":
		p.list(w, r.URL.Query().Get("prefix"))
	case found:
		http.ServeContent(w, r, "", file.written, bytes.NewReader(file.data))
	default:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	}
}

func (p *fakeProvider) list(w io.Writer, prefix string) {
	text := []byte("<ListBucketResult>")
	for _, name := range p.names(prefix) {
		p.with(func() {
			if f, ok := p.files[name]; ok {
				text = fmt.Appendf(text, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified></Contents>",
					name, len(f.data), f.written.Format(time.RFC3339Nano))
			}
		})
	}
	fmt.Fprintf(w, "%s</ListBucketResult>", text)
}
