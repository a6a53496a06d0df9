//go:build linux

package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"golang.org/x/sync/errgroup"
)

const (
	accessKey = "benchkey"
	secretKey = "benchsecret"
	bucket    = "disks"
)

// client is a minimal S3 client that never retries. It writes payloads directly to its connections, because
// http.Transport copies them in small pieces. Its connections use the hosts in turn.
type client struct {
	hosts  []string
	signer *v4.Signer
	dialed atomic.Int64
	idle   chan *connection
}

type connection struct {
	net.Conn
	in      *bufio.Reader
	scratch []byte
}

func newClient(hosts ...string) *client {
	return &client{hosts: hosts, signer: v4.NewSigner(), idle: make(chan *connection, 64)}
}

func (c *client) closeIdle() {
	for len(c.idle) > 0 {
		(<-c.idle).Close()
	}
}

func (c *client) connect() (*connection, error) {
	select {
	case conn := <-c.idle:
		return conn, nil
	default:
		conn, err := net.Dial("tcp", c.hosts[int(c.dialed.Add(1))%len(c.hosts)])
		return &connection{conn, bufio.NewReader(conn), make([]byte, 256*kib)}, err
	}
}

type request struct {
	method, path, byteRange string
	body                    payload
	want                    []byte // if set, the response must have this body
}

type response struct {
	etag     string
	document []byte
}

func (c *client) do(ctx context.Context, r request) (response, error) {
	conn, err := c.connect()
	if err != nil {
		return response{}, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var resp response
	if err = c.send(ctx, conn, r); err == nil {
		resp, err = conn.receive(r.want)
	}
	if err != nil {
		conn.Close()
		return resp, fmt.Errorf("%s /%s/%s: %w", r.method, bucket, r.path, err)
	}
	c.idle <- conn
	return resp, nil
}

func (c *client) send(ctx context.Context, conn *connection, r request) error {
	req, err := http.NewRequest(r.method, fmt.Sprintf("http://%s/%s/%s", conn.RemoteAddr(), bucket, r.path), nil)
	if err != nil {
		return err
	}
	if r.body.hash == "" {
		r.body = signed(nil)
	}
	req.Header.Set("X-Amz-Content-Sha256", r.body.hash)
	if r.byteRange != "" {
		req.Header.Set("Range", r.byteRange)
	}
	keys := aws.Credentials{AccessKeyID: accessKey, SecretAccessKey: secretKey}
	if err := c.signer.SignHTTP(ctx, keys, req, r.body.hash, "s3", "us-east-1", time.Now()); err != nil {
		return err
	}
	var head bytes.Buffer
	fmt.Fprintf(&head, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n", r.method, req.URL.RequestURI(), req.Host, len(r.body.data))
	req.Header.Write(&head)
	head.WriteString("\r\n")
	conn.SetDeadline(time.Now().Add(patience))
	_, err = (&net.Buffers{head.Bytes(), r.body.data}).WriteTo(conn.Conn)
	return err
}

func (c *connection) receive(want []byte) (response, error) {
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return response{}, err
	}
	succeeded := resp.StatusCode/100 == 2
	if succeeded && want != nil {
		return response{}, verify(resp.Body, want, c.scratch)
	}
	document, err := io.ReadAll(resp.Body)
	if !succeeded || bytes.Contains(document, []byte("<Error>")) { // CompleteMultipartUpload can fail with status 200
		err = fmt.Errorf("status %s: %s", resp.Status, document)
	}
	return response{resp.Header.Get("ETag"), document}, err
}

// verify reads body to its end and compares it with want.
func verify(body io.Reader, want, scratch []byte) error {
	for offset := 0; ; {
		n, err := body.Read(scratch)
		if !bytes.HasPrefix(want[offset:], scratch[:n]) {
			return fmt.Errorf("the response differs from the upload after byte %d", offset)
		}
		if offset += n; err == io.EOF && offset == len(want) {
			return nil
		} else if err != nil {
			return fmt.Errorf("the response ends after %d of %d bytes: %w", offset, len(want), err)
		}
	}
}

func (c *client) put(ctx context.Context, o object) error {
	if len(o.parts) == 1 {
		_, err := c.do(ctx, request{method: "PUT", path: o.key, body: o.parts[0]})
		return err
	}
	resp, err := c.do(ctx, request{method: "POST", path: o.key + "?uploads"})
	if err != nil {
		return err
	}
	var upload struct {
		ID string `xml:"UploadId"`
	}
	if err := xml.Unmarshal(resp.document, &upload); err != nil {
		return err
	}
	path, parts := o.key+"?uploadId="+url.QueryEscape(upload.ID), make([]string, len(o.parts))
	err = parallel(ctx, len(parts), partClients, func(i int) error {
		resp, err := c.do(ctx, request{method: "PUT", path: fmt.Sprintf("%s&partNumber=%d", path, i+1), body: o.parts[i]})
		parts[i] = fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, resp.etag)
		return err
	})
	if err != nil {
		return err
	}
	document := "<CompleteMultipartUpload>" + strings.Join(parts, "") + "</CompleteMultipartUpload>"
	_, err = c.do(ctx, request{method: "POST", path: path, body: signed([]byte(document))})
	return err
}

func (c *client) get(ctx context.Context, o object) error {
	return parallel(ctx, len(o.parts), partClients, func(i int) error {
		r := request{method: "GET", path: o.key, want: o.parts[i].data}
		if len(o.parts) > 1 {
			r.byteRange = fmt.Sprintf("bytes=%d-%d", i*partBytes, i*partBytes+len(r.want)-1)
		}
		_, err := c.do(ctx, r)
		return err
	})
}

func (c *client) delete(ctx context.Context, o object) error {
	_, err := c.do(ctx, request{method: "DELETE", path: o.key})
	return err
}

// parallel runs count jobs, at most limit at a time, until one fails.
func parallel(ctx context.Context, count, limit int, job func(i int) error) error {
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(limit)
	for i := 0; i < count && running.Err() == nil; i++ {
		g.Go(func() error { return job(i) })
	}
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}
