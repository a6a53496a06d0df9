//go:build e2e

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit"
	"cairn/test/testkit/wait"
)

// Distributions package old versions of aws-cli, so the SDK sends the requests of 2.36.7 here.
func TestRequestsOfCurrentAWSCLIWorkInAnotherRegion(t *testing.T) {
	t.Parallel()
	p, ctx := start(t, "--lifecycle-day", "4s"), t.Context()
	c := s3.New(p.client().Options(), func(o *s3.Options) { o.Region = "eu-central-1" })
	from, to, key, data := "source", "destination", "file", noiseBytes(1, 200_000)
	for _, bucket := range []string{from, to} {
		_, err := c.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &bucket,
			CreateBucketConfiguration: &types.CreateBucketConfiguration{LocationConstraint: types.BucketLocationConstraintEuCentral1}})
		testkit.Must(t, err)
	}
	_, err := c.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: &to,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	testkit.Must(t, err)
	_, err = c.PutObject(ctx, &s3.PutObjectInput{Bucket: &from, Key: &key, Body: strings.NewReader(string(data)),
		ChecksumAlgorithm: types.ChecksumAlgorithmCrc64nvme})
	testkit.Must(t, err)

	// cp, mv and sync send EXCLUDE. With --copy-props all, they copy or list the annotations.
	for _, directive := range []types.AnnotationDirective{types.AnnotationDirectiveExclude, types.AnnotationDirectiveCopy} {
		_, err = c.CopyObject(ctx, &s3.CopyObjectInput{Bucket: &to, Key: &key, CopySource: aws.String(from + "/" + key), AnnotationDirective: directive})
		testkit.Must(t, err)
	}
	_, err = c.ListObjectAnnotations(ctx, &s3.ListObjectAnnotationsInput{Bucket: &from, Key: &key})
	testkit.Must(t, err)
	_, err = c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &from, Key: &key})
	testkit.Must(t, err)
	versions, err := c.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: &to})
	testkit.Must(t, err)
	if len(versions.Versions) != 2 {
		t.Errorf("got %d versions, want one for each of the two copies", len(versions.Versions))
	}

	_, err = c.PutBucketNotificationConfiguration(ctx, &s3.PutBucketNotificationConfigurationInput{Bucket: &to,
		NotificationConfiguration: &types.NotificationConfiguration{EventBridgeConfiguration: &types.EventBridgeConfiguration{}}})
	testkit.Must(t, err)
	_, err = c.PutBucketLifecycleConfiguration(ctx, &s3.PutBucketLifecycleConfigurationInput{Bucket: &to,
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{{
			Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{},
			Transitions: []types.Transition{{Days: aws.Int32(1), StorageClass: types.TransitionStorageClassStandardIa}},
		}}}})
	testkit.Must(t, err)
	wait.Until(t, 100*time.Second, "the class STANDARD_IA before day 30", func() bool {
		head, err := c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &to, Key: &key, ChecksumMode: types.ChecksumModeEnabled})
		testkit.Must(t, err)
		return head.StorageClass == types.StorageClassStandardIa
	})
	wantObject(t, c, to, key, data)
	if code, out, why := p.admins("events", "tail", to, "--from", "begin", "--no-follow"); code != 0 || !strings.Contains(out, "LifecycleTransition") {
		t.Errorf("got exit code %d and %q %q, want the event of the transition", code, out, why)
	}
}

func TestClientCorrectsItsRegionIfTheOperatorHasSetOne(t *testing.T) {
	t.Parallel()
	p := start(t, "--region", region) // equal to the default, but now required
	bucket := newBucket(t, p.endpoint)
	put(t, p.client(), bucket, "file", []byte("backup"))
	other := s3.New(p.client().Options(), func(o *s3.Options) { o.Region = "eu-central-1" })
	if _, err := get(t.Context(), other, bucket, "file"); err == nil || !strings.Contains(err.Error(), "AuthorizationHeaderMalformed") {
		t.Errorf("got %v for another region, want AuthorizationHeaderMalformed", err)
	}
	out := command(t, p.env(), t.TempDir(), awsTool(t), "--endpoint-url", p.url(), "--region", "eu-central-1", "s3", "cp", "s3://"+bucket+"/file", "-")
	if !strings.Contains(out, "backup") {
		t.Errorf("aws-cli downloaded %q, want the object", out)
	}
}
