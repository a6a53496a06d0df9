// Command miniogo uses an S3 server through minio-go in the ways that are its own.
//
// usage: miniogo BUCKET [put|get FILE | sts] (endpoint and keys come from the environment)
//
// With put or get it only moves a file, whose name is the object's, over a connection that may break.
//
// It is a module of its own, so that the library is none of the server's.
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// user is what the steps share.
type user struct {
	*minio.Client
	bucket string
	dir    string
	big    []byte // 12 MiB and some
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if err := run(ctx, os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "miniogo:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bucket string) error {
	endpoint, err := url.Parse(os.Getenv("AWS_ENDPOINT_URL"))
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "miniogo-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if len(os.Args) == 3 {
		return sessions(ctx, endpoint, bucket)
	}
	if len(os.Args) == 4 {
		return move(ctx, endpoint.Host, bucket, os.Args[2], os.Args[3])
	}
	u := &user{bucket: bucket, dir: dir, big: bytes.Repeat([]byte("0123456789abcdef!"), 12<<20/17+1)}
	for _, trailing := range []bool{false, true} { // checksums before the body, and behind it
		if u.Client, err = minio.New(endpoint.Host, &minio.Options{Creds: credentials.NewEnvAWS(), TrailingHeaders: trailing}); err != nil {
			return err
		}
		if err := u.MakeBucket(ctx, bucket, minio.MakeBucketOptions{}); err != nil {
			return err
		}
		for _, step := range []struct {
			name string
			do   func(context.Context) error
		}{{"upload", u.uploads}, {"files", u.files}, {"listing", u.listing}, {"compose", u.compose}, {"form", u.form}, {"listening", u.listening}, {"removal", u.removal}} {
			if err := step.do(ctx); err != nil {
				return fmt.Errorf("%s (checksums behind the body: %v): %w", step.name, trailing, err)
			}
		}
		if err := u.RemoveBucket(ctx, bucket); err != nil {
			return err
		}
	}
	fmt.Println("minio-go: all steps passed")
	return nil
}

func move(ctx context.Context, host, bucket, way, file string) error {
	c, err := minio.New(host, &minio.Options{Creds: credentials.NewEnvAWS()})
	if err != nil {
		return err
	}
	if way == "put" {
		_, err = c.FPutObject(ctx, bucket, filepath.Base(file), file, minio.PutObjectOptions{})
		return err
	}
	for range 3 { // the library leaves it to its caller to call again, and goes on where it was
		if err = c.FGetObject(ctx, bucket, filepath.Base(file), file, minio.GetObjectOptions{}); err == nil {
			return nil
		}
	}
	return err
}

// holds compares an object with what it should have.
func (u *user) holds(ctx context.Context, key string, want []byte) error {
	o, err := u.GetObject(ctx, u.bucket, key, minio.GetObjectOptions{})
	if err != nil {
		return err
	}
	defer o.Close()
	h := sha256.New()
	if n, err := io.Copy(h, o); err != nil || [32]byte(h.Sum(nil)) != sha256.Sum256(want) {
		return fmt.Errorf("%q has %d bytes (%v), want %d", key, n, err, len(want))
	}
	return nil
}

// uploads are of known and unknown size, in one piece, in parts one after the other and at once.
func (u *user) uploads(ctx context.Context) error {
	small := u.big[:100]
	for key, up := range map[string]struct {
		body []byte
		size int64
		opts minio.PutObjectOptions
	}{
		"empty":         {nil, 0, minio.PutObjectOptions{}},
		"small":         {small, 100, minio.PutObjectOptions{UserMetadata: map[string]string{"Colour": "blue"}, UserTags: map[string]string{"a": "b"}}},
		"unknown":       {u.big, -1, minio.PutObjectOptions{PartSize: 5 << 20}},
		"unknown empty": {nil, -1, minio.PutObjectOptions{PartSize: 5 << 20}},
		"ü/a+b c":       {u.big, int64(len(u.big)), minio.PutObjectOptions{PartSize: 5 << 20, NumThreads: 3}},
		"stream":        {u.big, -1, minio.PutObjectOptions{PartSize: 5 << 20, ConcurrentStreamParts: true, NumThreads: 3}},
		"md5":           {u.big, int64(len(u.big)), minio.PutObjectOptions{SendContentMd5: true, DisableMultipart: true}},
	} {
		body := io.MultiReader(bytes.NewReader(up.body)) // nothing that can be read again
		info, err := u.PutObject(ctx, u.bucket, key, body, up.size, up.opts)
		if err != nil {
			return fmt.Errorf("put %q: %w", key, err)
		}
		if info.Size != int64(len(up.body)) {
			return fmt.Errorf("put %q: %d bytes", key, info.Size)
		}
		if err := u.holds(ctx, key, up.body); err != nil {
			return err
		}
	}
	info, err := u.StatObject(ctx, u.bucket, "small", minio.StatObjectOptions{})
	if err != nil || info.UserMetadata["Colour"] != "blue" || info.UserTagCount != 1 {
		return fmt.Errorf("stat: %+v, %w", info, err)
	}
	return nil
}

func (u *user) files(ctx context.Context) error {
	from, to := filepath.Join(u.dir, "from"), filepath.Join(u.dir, "to")
	if err := os.WriteFile(from, u.big, 0o600); err != nil {
		return err
	}
	if _, err := u.FPutObject(ctx, u.bucket, "file", from, minio.PutObjectOptions{}); err != nil {
		return err
	}
	if err := u.FGetObject(ctx, u.bucket, "file", to, minio.GetObjectOptions{}); err != nil {
		return err
	}
	got, err := os.ReadFile(to)
	if err != nil || !bytes.Equal(got, u.big) {
		return fmt.Errorf("%d bytes there and back, %w", len(got), err)
	}
	return os.Remove(to)
}

// listing asks for metadata, too, which only MinIO's own listings have: the rest must come as ever.
func (u *user) listing(ctx context.Context) error {
	for name, opts := range map[string]minio.ListObjectsOptions{
		"plain": {Recursive: true, MaxKeys: 3}, "metadata": {Recursive: true, WithMetadata: true}, "old": {Recursive: true, UseV1: true}, "versions": {Recursive: true, WithVersions: true},
	} {
		var keys []string
		for o := range u.ListObjects(ctx, u.bucket, opts) {
			if o.Err != nil {
				return fmt.Errorf("%s: %w", name, o.Err)
			}
			keys = append(keys, o.Key)
		}
		if want := []string{"empty", "file", "md5", "small", "stream", "unknown", "unknown empty", "ü/a+b c"}; !slices.Equal(keys, want) {
			return fmt.Errorf("%s: %q", name, keys)
		}
	}
	return nil
}

// compose makes one object of pieces of others, on the server.
func (u *user) compose(ctx context.Context) error {
	_, err := u.ComposeObject(ctx, minio.CopyDestOptions{Bucket: u.bucket, Object: "composed"},
		minio.CopySrcOptions{Bucket: u.bucket, Object: "ü/a+b c"},
		minio.CopySrcOptions{Bucket: u.bucket, Object: "file", MatchRange: true, Start: 5, End: 104})
	if err != nil {
		return err
	}
	return u.holds(ctx, "composed", slices.Concat(u.big, u.big[5:105]))
}

// form uploads as a browser does, with a signed policy.
func (u *user) form(ctx context.Context) error {
	policy := minio.NewPostPolicy()
	for _, err := range []error{policy.SetBucket(u.bucket), policy.SetKeyStartsWith("form/"), policy.SetExpires(time.Now().Add(time.Minute)),
		policy.SetContentLengthRange(1, 1000), policy.SetContentType("text/plain"), policy.SetUserMetadata("colour", "blue")} {
		if err != nil {
			return err
		}
	}
	link, fields, err := u.PresignedPostPolicy(ctx, policy)
	if err != nil {
		return err
	}
	for size, want := range map[int]int{100: http.StatusNoContent, 1001: http.StatusBadRequest} {
		var body bytes.Buffer
		w := multipart.NewWriter(&body)
		fields["key"] = "form/file"
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			if err := w.WriteField(name, fields[name]); err != nil {
				return err
			}
		}
		file, err := w.CreateFormFile("file", "file")
		if err != nil {
			return err
		}
		if _, err := file.Write(u.big[:size]); err != nil {
			return err
		}
		if err := w.Close(); err != nil {
			return err
		}
		resp, err := http.Post(link.String(), w.FormDataContentType(), &body)
		if err != nil {
			return err
		}
		text, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != want {
			return fmt.Errorf("%d bytes: %s, want %d\n%s", size, resp.Status, want, text)
		}
	}
	return u.holds(ctx, "form/file", u.big[:100])
}

// listening is MinIO's own: a server that has no such thing must say so at once.
func (u *user) listening(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for info := range u.ListenBucketNotification(ctx, u.bucket, "", "", []string{"s3:ObjectCreated:*"}) {
		if minio.ToErrorResponse(info.Err).Code == "NotImplemented" {
			return nil
		}
		return fmt.Errorf("%+v", info)
	}
	return ctx.Err()
}

func (u *user) removal(ctx context.Context) error {
	for gone := range u.RemoveObjects(ctx, u.bucket, u.ListObjects(ctx, u.bucket, minio.ListObjectsOptions{Recursive: true}), minio.RemoveObjectsOptions{}) {
		return fmt.Errorf("%q: %w", gone.ObjectName, gone.Err)
	}
	return nil
}
