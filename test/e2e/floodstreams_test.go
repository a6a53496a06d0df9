//go:build e2e

package e2e

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/minio/miniocrypt"
	"cairn/s3api/wire/routing"
	table "cairn/test/testkit/routes"
	"cairn/test/testkit/tier"
)

// floodFor floods the server, and checks that a response contains a text, which shows how far the input has got.
func (s *limitedServer) floodFor(name, want string, request func() *http.Request) {
	s.Helper()
	if got := s.flood(request); !slices.ContainsFunc(got[:], func(text string) bool { return strings.Contains(text, want) }) {
		s.Errorf("%s: got responses such as %q, want one with %q", name, slices.Min(got[:]), want)
	}
	s.Logf("%s: peak of %d MiB so far", name, s.peakMiB())
}

func (s *limitedServer) floodRoute(r routing.Route, doc, want string) {
	s.Helper()
	body := table.NewBody(doc)
	s.floodFor(table.Name(r), want, func() *http.Request { return s.Request(r, s.sender, body) })
}

// TestHardMemoryLimitSurvivesStreamedUploads sends more at a time than the server's memory could hold.
func TestHardMemoryLimitSurvivesStreamedUploads(t *testing.T) {
	tier.Release(t)
	s := startLimited(t)
	s.Must(routing.Route{Pattern: "DELETE /{bucket}?publicAccessBlock"}, s.Root, "")
	s.Must(routing.Route{Pattern: "PUT /{bucket}?policy"}, s.Root, `{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::team/form"}}`)
	data := strings.Repeat("x", 36<<20)
	for _, r := range []routing.Route{
		{Pattern: "PUT /{bucket}/large"},
		{Pattern: "PUT /{bucket}/{key}?uploadId={upload}", Audit: "UploadPart"},
		{Pattern: "PUT /api/s3?bucket={bucket}&key=large", API: routing.Console},
	} {
		s.floodRoute(r, data, "200 ")
	}
	form := routing.Route{Pattern: "POST /{bucket}", Audit: "PostObject"}
	s.floodRoute(form, strings.Replace(table.Wrap(form, data), table.Key, "form", 1), "204 ")

	// The largest object in a single chunk, which ends early.
	chunk := table.NewBody(fmt.Sprintf("%x\r\n", int64(5<<30)) + data)
	chunked := routing.Route{Pattern: "PUT /{bucket}/large", Header: map[string]string{"Content-Encoding": "aws-chunked", "X-Amz-Trailer": "x-amz-checksum-crc32",
		"X-Amz-Decoded-Content-Length": fmt.Sprint(int64(5 << 30))}}
	s.floodFor("aws-chunked", "IncompleteBody", func() *http.Request {
		r := s.Request(chunked, table.Caller{}, chunk)
		r.ContentLength = -1
		sigv4.NewVerifier().Sign(&sigv4.Request{Method: r.Method, Path: r.URL.Path, Header: r.Header, Host: s.S3, BodySHA256: "STREAMING-UNSIGNED-PAYLOAD-TRAILER"}, s.sender.Keys, "us-east-1", "s3", time.Now())
		return r
	})
}

func TestHardMemoryLimitSurvivesSnowballArchives(t *testing.T) {
	tier.Release(t)
	s := startLimited(t)
	withZstd := func(w io.Writer) io.WriteCloser {
		z, _ := zstd.NewWriter(w, zstd.WithWindowSize(8<<20)) // the option is valid
		return z
	}
	withGzip := func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) }
	withS2 := func(w io.Writer) io.WriteCloser { return s2.NewWriter(w, s2.WriterBlockSize(4<<20)) }
	uncompressed := func(w io.Writer) io.WriteCloser { return s2.NewWriter(w, s2.WriterUncompressed()) }
	for _, c := range []struct {
		compress               func(io.Writer) io.WriteCloser
		entries, size, comment int
		want                   string
	}{
		{compress: uncompressed, entries: 63, size: 128 << 10},
		{compress: withS2, entries: 1, size: 64 << 20},
		{compress: withZstd, entries: 100, comment: 1_000_000},
		{compress: withZstd, entries: 17, size: 64 << 20, want: "more than 1 GiB"},
		{compress: withGzip, entries: 100_001, want: "more than 100000 entries"},
	} {
		var archive bytes.Buffer
		compressed, data := c.compress(&archive), make([]byte, c.size)
		w := tar.NewWriter(compressed)
		for i := range c.entries {
			h := &tar.Header{Name: fmt.Sprint(i), Size: int64(c.size)}
			if c.comment > 0 {
				h.PAXRecords = map[string]string{"comment": strings.Repeat("x", c.comment), "minio.metadata.Content-Type": "text/plain"}
			}
			if err := w.WriteHeader(h); err != nil {
				t.Fatal(err)
			}
			_, _ = w.Write(data) // Close repeats an error
		}
		if err := errors.Join(w.Close(), compressed.Close()); err != nil {
			t.Fatal(err)
		}
		s.floodRoute(routing.Route{Pattern: "PUT /{bucket}/snowball", Header: map[string]string{"X-Amz-Meta-Snowball-Auto-Extract": "true"}}, archive.String(), cmp.Or(c.want, "200 "))
	}
}

func TestHardMemoryLimitSurvivesEncryptedAdminCalls(t *testing.T) {
	tier.Release(t)
	s := startLimited(t)
	encrypt := func(text string) string {
		message, err := miniocrypt.Encrypt(s.sender.Keys.SecretKey, []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return string(message)
	}
	route := func(call string) routing.Route {
		return routing.Route{Pattern: strings.Replace(call, " ", " /minio/admin/v3/", 1)}
	}
	s.Must(route("PUT add-service-account"), s.sender, encrypt(`{"accessKey":"service","secretKey":"service-secret"}`))
	for _, call := range []string{"PUT add-user?accessKey=new", "PUT add-service-account", "POST update-service-account?accessKey=service", "POST idp/builtin/policy/attach", "POST idp/builtin/policy/detach"} {
		s.floodRoute(route(call), string(make([]byte, 256<<10)), "cannot be decrypted") // zeros ask for Argon2, which takes 64 MiB
		s.floodRoute(route(call), encrypt(`{"policies":[`+strings.Repeat(`"",`, 80_000)+`""]}`), "limit of 10000 items")
	}
}

// TestHardMemoryLimitSurvivesVisitorsOfALink requests the largest page of a folder, and does not read it.
func TestHardMemoryLimitSurvivesVisitorsOfALink(t *testing.T) {
	tier.Release(t)
	s := startLimited(t)
	for i := range 1000 {
		s.Must(routing.Route{Pattern: fmt.Sprint("PUT /{bucket}/", strings.Repeat("%26", 1000), i)}, s.sender, "")
	}
	var link struct{ Path string }
	text := s.Must(routing.Route{API: routing.Console, Pattern: "POST /api/links"}, s.sender, `{"bucket":"team","folder":true,"until":"`+time.Now().Add(time.Hour).Format(time.RFC3339)+`"}`)
	if err := json.Unmarshal([]byte(text), &link); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 100 {
		all.Go(func() {
			resp, err := s.Client.Get("http://" + s.Console + "/" + link.Path)
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { resp.Body.Close() })
			if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusTooManyRequests {
				t.Errorf("got %s, want 200 or 429", resp.Status)
			}
		})
	}
	all.Wait()
	s.other.Must(routing.Route{Pattern: "GET /{bucket}/{key}"}, s.colleague, "")
	t.Logf("peak of %d MiB", s.peakMiB())
}
