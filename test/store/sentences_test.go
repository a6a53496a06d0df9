package store

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
)

// wrongPart returns the error for a completed upload that names parts which do not exist as they were uploaded, or
// which are too small.
func wrongPart(t *testing.T, c *s3.Client, bucket, key *string, etag string) error {
	up, err := c.CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{Bucket: bucket, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	var parts []types.CompletedPart
	for n := range int32(2) {
		part, err := c.UploadPart(t.Context(), &s3.UploadPartInput{Bucket: bucket, Key: key, UploadId: up.UploadId, PartNumber: aws.Int32(n + 1), Body: strings.NewReader("part")})
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, types.CompletedPart{PartNumber: aws.Int32(n + 1), ETag: part.ETag})
	}
	if etag != "" {
		parts[0].ETag = &etag
	}
	_, err = c.CompleteMultipartUpload(t.Context(), &s3.CompleteMultipartUploadInput{Bucket: bucket, Key: key, UploadId: up.UploadId, MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}})
	return err
}

// Clients get AWS's messages. The metadata keeps its own reasons for rejections in replicated
// state, where they cannot change.
func TestClientsGetTheMessagesOfAWS(t *testing.T) {
	ctx, c := t.Context(), newPeople(t).as("ann")
	plain, locked, key := aws.String("plain"), aws.String("locked"), aws.String("key")
	for _, in := range []*s3.CreateBucketInput{{Bucket: plain}, {Bucket: locked, ObjectLockEnabledForBucket: aws.Bool(true)}} {
		if _, err := c.CreateBucket(ctx, in); err != nil {
			t.Fatal(err)
		}
	}
	put := func(in *s3.PutObjectInput) (*string, error) {
		in.Key, in.Body, in.ChecksumAlgorithm = key, strings.NewReader("body"), types.ChecksumAlgorithmCrc32
		out, err := c.PutObject(ctx, in)
		if err != nil {
			return nil, err
		}
		return out.VersionId, nil
	}
	soon, later := aws.Time(time.Now().Add(time.Hour)), aws.Time(time.Now().Add(2*time.Hour))
	version, err := put(&s3.PutObjectInput{Bucket: locked, ObjectLockMode: types.ObjectLockModeCompliance, ObjectLockRetainUntilDate: later})
	if err == nil {
		_, err = put(&s3.PutObjectInput{Bucket: plain})
	}
	if err != nil {
		t.Fatal(err)
	}
	retention := &types.ObjectLockRetention{Mode: types.ObjectLockRetentionModeCompliance, RetainUntilDate: soon}
	const protected = "Access Denied because object protected by object lock."
	for want, ask := range map[string]func() error{
		"Bucket is missing ObjectLockConfiguration": func() error {
			_, err := put(&s3.PutObjectInput{Bucket: plain, ObjectLockMode: types.ObjectLockModeGovernance, ObjectLockRetainUntilDate: soon})
			return err
		},
		"Bucket is missing Object Lock Configuration": func() error {
			_, err := c.PutObjectRetention(ctx, &s3.PutObjectRetentionInput{Bucket: plain, Key: key, Retention: retention})
			return err
		},
		"An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.": func() error {
			_, err := c.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: locked, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusSuspended}})
			return err
		},
		"Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration": func() error {
			_, err := c.PutObjectLockConfiguration(ctx, &s3.PutObjectLockConfigurationInput{Bucket: plain, ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled}})
			return err
		},
		protected: func() error {
			_, err := c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: locked, Key: key, VersionId: version})
			return err
		},
		protected + " ": func() error {
			_, err := c.PutObjectRetention(ctx, &s3.PutObjectRetentionInput{Bucket: locked, Key: key, Retention: retention})
			return err
		},
		"Your proposed upload is smaller than the minimum allowed size": func() error { return wrongPart(t, c, plain, key, "") },
		"One or more of the specified parts could not be found.  The part may not have been uploaded, or the specified entity tag may not match the part's entity tag.": func() error {
			return wrongPart(t, c, plain, key, "0")
		},
		"The bucket you tried to delete is not empty": func() error {
			_, err := c.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: plain})
			return err
		},
		"The bucket you tried to delete is not empty. You must delete all versions in the bucket.": func() error {
			_, err := c.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: locked})
			return err
		},
	} {
		var e smithy.APIError
		if err := ask(); !errors.As(err, &e) || e.ErrorMessage() != strings.TrimSpace(want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
