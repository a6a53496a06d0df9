package server_test

import (
	"archive/tar"
	"bytes"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
)

func TestQuotaCoversArchivesAndForms(t *testing.T) {
	const content = "1234"
	m := prepared(t)
	client := m.as(m.key, m.secret)
	extract := func(key string) string {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		testkit.Must(t, w.AddFS(fstest.MapFS{key: {Data: []byte(content)}}))
		testkit.Must(t, w.Close())
		_, err := client.PutObject(t.Context(), &s3.PutObjectInput{
			Bucket: aws.String("data"), Key: aws.String("all.tar"), Body: bytes.NewReader(archive.Bytes()),
			Metadata: map[string]string{"snowball-auto-extract": "true"},
		})
		if err != nil {
			return err.Error()
		}
		return ""
	}
	post := func(key string) string {
		form, err := s3.NewPresignClient(client).PresignPostObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("data"), Key: &key})
		testkit.Must(t, err)
		var body bytes.Buffer
		w := multipart.NewWriter(&body)
		for name, value := range form.Values {
			testkit.Must(t, w.WriteField(name, value))
		}
		testkit.Must(t, w.WriteField("file", content))
		testkit.Must(t, w.Close())
		response, err := http.Post(form.URL, w.FormDataContentType(), &body)
		testkit.Must(t, err)
		defer response.Body.Close()
		failure, err := io.ReadAll(response.Body)
		testkit.Must(t, err)
		return string(failure)
	}
	m.call(200, "PUT set-bucket-quota?bucket=data", `{"size":10,"quotatype":"hard"}`)
	if got := extract("first") + post("second"); got != "" {
		t.Fatalf("uploads within the quota: got %s, want success", got)
	}
	for kind, got := range map[string]string{"archive": extract("third"), "form": post("third")} {
		if !strings.Contains(got, "QuotaExceeded") {
			t.Errorf("%s above the quota: got %q, want QuotaExceeded", kind, got)
		}
	}
}
