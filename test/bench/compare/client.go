//go:build linux

package main

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// patience limits every request and every wait for a condition.
	patience = 90 * time.Second

	readBytes = 256 * kib // of an object, that are read and compared at a time
)

// client sends one request at a time, to each node in turn, and checks the responses. It writes HTTP itself, because it
// shares the cores with the servers.
//
// Like a bufio.Writer, it keeps its first error and then does nothing. So a workload is a plain list of requests.
type client struct {
	store  *store
	err    error
	signer signer
	conns  map[int]*connection // by node
	turn   int
	buffer []byte
	path   string // of the last request
	text   string // of the last response
}

type connection struct {
	net.Conn
	in *bufio.Reader
}

// response has no text if the body was an object.
type response struct {
	header http.Header
	text   string
}

func newClient(s *store, turn int) *client {
	return &client{store: s, turn: turn, conns: map[int]*connection{}}
}

// check keeps err if it is the first error.
func (c *client) check(err error) {
	if c.err == nil {
		c.err = err
	}
}

// require fails the client unless a condition on the last response holds.
func (c *client) require(condition bool, problem string) {
	if !condition {
		c.check(fmt.Errorf("%s: %s: %.200q", c.path, problem, c.text))
	}
}

// disconnect closes the connections. The next request opens a new one.
func (c *client) disconnect() {
	for _, conn := range c.conns {
		_ = conn.Close() // all responses have been read, or the client has failed
	}
	clear(c.conns)
}

func (c *client) connect(node int) (*connection, error) {
	if conn := c.conns[node]; conn != nil {
		return conn, nil
	}
	dialer := &net.Dialer{Timeout: patience}
	dial := dialer.DialContext
	if c.store.tls {
		dial = (&tls.Dialer{NetDialer: dialer, Config: c.store.trust}).DialContext
	}
	conn, err := dial(c.store.ctx, "tcp", c.store.endpoints[node])
	if err != nil {
		return nil, err
	}
	c.conns[node] = &connection{conn, bufio.NewReaderSize(conn, 16*kib)}
	return c.conns[node], nil
}

func (c *client) do(r request) response {
	c.check(c.store.ctx.Err())
	if c.err != nil {
		return response{}
	}
	got, err := c.exchange(&r)
	if err != nil {
		c.check(fmt.Errorf("%s %s: %w", r.method, r.path, err))
	}
	c.path, c.text = r.path, got.text
	return got
}

func (c *client) exchange(r *request) (response, error) {
	c.turn++
	node := c.turn % len(c.store.endpoints)
	conn, err := c.connect(node)
	if err != nil {
		return response{}, err
	}
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return response{}, err
	}
	sendErr := send(conn.Conn, c.encode(r, c.store.endpoints[node]), r.pause) // a refusal may arrive before the body is sent
	head, err := http.ReadResponse(conn.in, &http.Request{Method: r.method})
	if err != nil {
		return response{}, cmp.Or(sendErr, err)
	}
	if head.Close || sendErr != nil {
		defer c.disconnect()
	}
	expected := head.StatusCode == cmp.Or(r.status, http.StatusOK)
	if expected && r.want.size > 0 {
		return response{header: head.Header}, c.compare(head, r.want)
	}
	text, err := c.readText(head.Body)
	lateError := head.StatusCode == http.StatusOK && strings.Contains(text, "<Error>")
	if !expected || lateError {
		return response{}, fmt.Errorf("status %s: %.300q", head.Status, text)
	}
	return response{head.Header, text}, err
}

func send(conn net.Conn, message net.Buffers, pause time.Duration) error {
	if pause > 0 {
		if _, err := conn.Write(append(message[0], message[1][:kib]...)); err != nil {
			return err
		}
		message = message[1:]
		message[0] = message[0][kib:]
		time.Sleep(pause)
	}
	_, err := message.WriteTo(conn)
	return err
}

func (c *client) readText(body io.Reader) (string, error) {
	text := bytes.NewBuffer(c.buffer[:0])
	_, err := text.ReadFrom(body)
	c.buffer = text.Bytes()
	return text.String(), err
}

// compare checks every byte of an object.
func (c *client) compare(head *http.Response, want span) error {
	if head.ContentLength != int64(want.size) {
		return fmt.Errorf("the body has %d bytes instead of %d", head.ContentLength, want.size)
	}
	if size := min(readBytes, want.size); cap(c.buffer) < size {
		c.buffer = make([]byte, size)
	}
	for piece := range c.store.content.pieces(want, readBytes) {
		for len(piece) > 0 { // each read is compared while it is in the processor's cache
			got := c.buffer[:len(piece)]
			n, err := io.ReadAtLeast(head.Body, got, 1)
			if err != nil {
				return err
			}
			if !bytes.Equal(got[:n], piece[:n]) {
				return errors.New("the body has wrong bytes")
			}
			piece = piece[n:]
		}
	}
	return nil
}

// put uploads an object or a part, and checks that the server has computed its digests.
func (c *client) put(r request) http.Header {
	r.method = "PUT"
	h := c.do(r).header
	opaqueETag := r.header[encryptionHeader] == "aws:kms" || r.header[encryptionHeader+"-customer-key"] != ""
	c.require(opaqueETag || h.Get("Etag") == `"`+r.body.md5+`"`, "the ETag is wrong")
	if asked := r.header[encryptionHeader]; asked != "" {
		c.require(h.Get(encryptionHeader) == asked, "the object is not encrypted")
	}
	if r.hasTrailer() {
		c.require(h.Get("X-Amz-Checksum-"+r.framing) == r.body.chunked().trailers[r.framing], "the checksum is wrong")
	}
	return h
}

// call sends an action to IAM or STS.
func (c *client) call(as identity, service, action string, parameters map[string]string) {
	versions := map[string]string{"iam": "2010-05-08", "sts": "2011-06-15"}
	form := url.Values{"Action": {action}, "Version": {versions[service]}}
	for name, value := range parameters {
		form.Set(name, value)
	}
	h := header{"content-type": "application/x-www-form-urlencoded"}
	c.do(request{method: "POST", path: "/", as: as, service: service, header: h, document: form.Encode()})
}

// element returns the text of the first XML element with a name in the last response.
func (c *client) element(name string) string {
	_, rest, _ := strings.Cut(c.text, "<"+name+">")
	text, _, found := strings.Cut(rest, "</"+name+">")
	c.require(found, "the response lacks "+name)
	return text
}

// await repeats try until it leaves no error in the client.
func (c *client) await(pause time.Duration, try func()) {
	if c.err != nil {
		return
	}
	for began := time.Now(); ; c.err = nil {
		try()
		if c.err == nil || time.Since(began) > patience {
			return
		}
		c.disconnect()
		time.Sleep(pause)
		if err := cmp.Or(c.store.ctx.Err(), c.store.exitError()); err != nil {
			c.err = err
			return
		}
	}
}
