package store

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"io"
	"net/http/httptest"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"

	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/sdktest"
)

func sha256Of(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base64.StdEncoding.EncodeToString(sum[:])
}

// refuses sends a request of the owner that must get an error that contains text.
func (d *door) refuses(status int, text, method, target, body string, headers ...string) {
	d.t.Helper()
	if got := d.want(status, "ann", method, target, body, headers...); !strings.Contains(got, text) {
		d.t.Errorf("%s %s with %q: got %s, want %s", method, target, headers, got, text)
	}
}

// beginUpload returns the target of the completion of a new upload, and that of its first part.
func (d *door) beginUpload(headers ...string) (upload, part string) {
	d.t.Helper()
	id := regexp.MustCompile(`<UploadId>(.*?)<`).FindStringSubmatch(d.want(200, "ann", "POST", "/data/big?uploads", "", headers...))[1]
	return "/data/big?uploadId=" + id, "/data/big?partNumber=1&uploadId=" + id
}

func TestDigestHeadersAreVerifiedOrRejected(t *testing.T) {
	m := openModes(t)
	d, wrong := &m.plain, sha256Of("other")
	_, part := d.beginUpload()
	for _, body := range []string{"", "small", strings.Repeat("x", storage.ReplicateBelow+1)} {
		sum := sha512.Sum512([]byte(body))
		for _, target := range []string{"/data/wrong", part} {
			for _, header := range []string{"Content-Digest:sha-256=:%:", "Repr-Digest:new=:AA==:, sha-256=:%:;a=1", "Digest:SHA-256=%"} {
				d.refuses(400, "BadDigest", "PUT", target, body, strings.Replace(header, "%", wrong, 1))
				d.want(200, "ann", "PUT", "/data/right", body, strings.Replace(header, "%", sha256Of(body), 1))
			}
		}
		d.want(200, "ann", "PUT", "/data/right", body, "Content-Digest:sha-512=:"+base64.StdEncoding.EncodeToString(sum[:])+":")
	}
	for _, value := range []string{"new=:AA==:", "sha-256=:AA==:", "sha-256", wrong} {
		d.refuses(400, "InvalidDigest", "PUT", "/data/wrong", "small", "Content-Digest:"+value)
	}
	d.refuses(400, "BadDigest", "PUT", "/data?tagging", "<Tagging><TagSet/></Tagging>", "Content-Digest:sha-256=:"+wrong+":")
	d.refuses(501, "content-digest", "POST", "/data", "--b--", "Content-Type:multipart/form-data; boundary=b", "Content-Length:5",
		"Content-Digest:sha-256=:"+wrong+":")
	m.holds("right")
}

// The store hashes larger bodies itself, in each of its layers that may be the first to see them.
func TestSignedSHA256IsVerifiedOnEveryPath(t *testing.T) {
	for _, layers := range []string{"default", "unencrypted"} {
		if layers == "unencrypted" {
			harness.Unencrypted(t)
		}
		m := openModes(t)
		for _, class := range []string{"STANDARD", "GLACIER"} {
			noise := testkit.Content(1, 1<<20+1)
			for _, body := range [][]byte{noise[:100], noise[:5000], noise, append(noise[:300_000:300_000], make([]byte, 300_000)...)} {
				for key, signed := range map[string][]byte{"right": body, "wrong": body[:len(body)-1]} {
					r := httptest.NewRequest("PUT", "http://s3.test/data/"+key, bytes.NewReader(body))
					r.Header.Set("X-Amz-Storage-Class", class)
					sdktest.Signer{Key: "ann", Secret: "secret"}.Sign(t, r, fmt.Sprintf("%x", sha256.Sum256(signed)))
					r.RequestURI = r.URL.Path
					w := httptest.NewRecorder()
					m.plain.h.ServeHTTP(w, r)
					accepted := w.Code == 200 && strings.Contains(fmt.Sprint(w.Result().Header), etagOfBytes(body))
					rejected := strings.Contains(w.Body.String(), "XAmzContentSHA256Mismatch")
					if accepted != (key == "right") || rejected == accepted {
						t.Errorf("%s, %s, %d bytes with the %s hash: got %d %s", layers, class, len(body), key, w.Code, w.Body)
					}
				}
			}
		}
		m.holds("right")
	}
}

// meeting is an empty reader that ends when all members of a group have begun to read theirs.
type meeting struct{ all *sync.WaitGroup }

func (m meeting) Read([]byte) (int, error) {
	m.all.Done()
	m.all.Wait()
	return 0, io.EOF
}

// The uploads outnumber the cores and begin together, so they share the lanes of their hashes.
func TestWrongSHA256AmongRightOnesRejectsOnlyItsUpload(t *testing.T) {
	const uploads, wrong = 16, 5
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	m := openModes(t)
	var begun, ended sync.WaitGroup
	begun.Add(uploads)
	var stored []string
	for i := range uploads {
		key, body := fmt.Sprintf("%02d", i), testkit.Content(uint64(i), 300_000+i)
		r := httptest.NewRequest("PUT", "http://s3.test/data/"+key, io.MultiReader(meeting{&begun}, bytes.NewReader(body)))
		r.ContentLength = int64(len(body))
		sdktest.Signer{Key: "ann", Secret: "secret"}.Sign(t, r, fmt.Sprintf("%x", sha256.Sum256(body)))
		r.RequestURI = r.URL.Path
		if i == wrong {
			body[100_000] ^= 1
		} else {
			stored = append(stored, key)
		}
		ended.Go(func() {
			w := httptest.NewRecorder()
			m.plain.h.ServeHTTP(w, r)
			accepted := w.Code == 200 && strings.Contains(fmt.Sprint(w.Result().Header), etagOfBytes(body))
			computed := fmt.Sprintf("<S3ComputedContentSHA256>%x<", sha256.Sum256(body))
			if rejected := strings.Contains(w.Body.String(), computed); rejected != (i == wrong) || accepted == rejected {
				t.Errorf("upload %d: got %d %s", i, w.Code, w.Body)
			}
		})
	}
	ended.Wait()
	m.holds(strings.Join(stored, " "))
}

func TestChecksumsOfCopiesAreVerified(t *testing.T) {
	const source, header = "X-Amz-Copy-Source:/data/source", "X-Amz-Checksum-Sha256:"
	m := openModes(t)
	d := &m.plain
	upload, part := d.beginUpload()
	for _, body := range []string{"", "small", strings.Repeat("x", storage.ReplicateBelow+1)} {
		d.want(200, "ann", "PUT", "/data/source", body)
		for _, target := range []string{"/data/wrong", part} {
			d.refuses(400, "BadDigest", "PUT", target, "", source, header+sha256Of("other"))
			d.refuses(400, "composite", "PUT", target, "", source, header+sha256Of(body)+"-1")
		}
		d.want(200, "ann", "PUT", "/data/right", "", source, header+sha256Of(body))
	}
	m.holds("right source")
	if parts := d.want(200, "ann", "GET", upload, ""); strings.Contains(parts, "<Part>") {
		t.Errorf("got %s, want no parts after rejected copies", parts)
	}
	d.want(200, "ann", "PUT", part, "", source, "X-Amz-Copy-Source-Range:bytes=0-1", header+sha256Of("xx"))
	d.refuses(501, "x-amz-checksum-sha256", "POST", "/data/big?uploads", "", header+sha256Of("xx"))
}

func TestPartsAndCompletionsCannotNameOtherSettingsThanTheirUpload(t *testing.T) {
	const sse, class = "X-Amz-Server-Side-Encryption", "X-Amz-Storage-Class:"
	const kms = sse + ":aws:kms " + sse + "-Aws-Kms-Key-Id:"
	store, _ := openShared(t)
	h, err := s3api.New(s3api.Config{Accounts: func(string) (string, objects.Account, bool) {
		return "secret", objects.Account{ID: "ann-id"}, true
	}}, store.Objects)
	testkit.Must(t, err)
	d := &door{t: t, h: h}
	d.want(200, "ann", "PUT", "/data", "")
	d.want(200, "ann", "PUT", "/data/source", "content")
	for _, c := range []struct{ created, other string }{
		{class + "STANDARD", class + "GLACIER"},
		{class + "STANDARD_IA", class + "STANDARD"},
		{sse + ":AES256", sse + ":aws:kms"},
		{kms + "one", sse + ":AES256"},
		{kms + "one", kms + "two"},
		{kms + "one", kms + "one " + sse + "-Bucket-Key-Enabled:true"},
		{kms + "one", kms + "one " + sse + "-Context:" + base64.StdEncoding.EncodeToString([]byte(`{"a":"b"}`))},
	} {
		same, other := strings.Fields(c.created), strings.Fields(c.other)
		upload, part := d.beginUpload(same...)
		if same[0] == other[0] { // only the details of SSE-KMS differ
			d.want(200, "ann", "PUT", part, "content", other...)
		} else {
			d.refuses(400, "created with another", "PUT", part, "content", other...)
			d.refuses(400, "created with another", "PUT", part, "", append(other, "X-Amz-Copy-Source:/data/source")...)
		}
		etag := d.send("ann", "PUT", part, "content", same...).Header().Get("ETag")
		list := "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag></Part></CompleteMultipartUpload>"
		d.refuses(400, "created with another", "POST", upload, list, other...)
		d.want(200, "ann", "POST", upload, list, same...)
	}
}
