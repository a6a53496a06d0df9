package store

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/harness"
)

// ending ends the node's session once, right after an object was found.
type ending struct {
	s3api.Backend
	end func()
}

func (e *ending) GetObject(ctx context.Context, acct objects.Account, in *objects.GetInput) (*objects.Object, error) {
	o, err := e.Backend.GetObject(ctx, acct, in)
	if e.end != nil {
		e.end()
		e.end = nil
	}
	return o, err
}

// TestSessionEndsBeforeTheFirstByte checks that the client gets the object, with each header once.
func TestSessionEndsBeforeTheFirstByte(t *testing.T) {
	c := harness.MustOpen(t, harness.Options{FS: vfsx.OS(), Dir: t.TempDir(), Zones: 1, DrivesPerZone: 1})
	defer c.Close()
	b := harness.MustMakeBucket(t, c, "bucket")
	if err := b.Put(t.Context(), "key", []byte("body")); err != nil {
		t.Fatal(err)
	}
	g := viaSDK(t, &ending{c.Objects, c.Pins.Abort})
	out, err := g.client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: aws.String("bucket"), Key: aws.String("key")})
	if err != nil {
		t.Fatal(err)
	}
	defer out.Body.Close()
	if got, err := io.ReadAll(out.Body); err != nil || string(got) != "body" || strings.Contains(aws.ToString(out.ETag), ",") {
		t.Errorf("%q, ETag %s, %v", got, aws.ToString(out.ETag), err)
	}
}
