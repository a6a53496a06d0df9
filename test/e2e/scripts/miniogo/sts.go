package main

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// sessions uses AssumeRole as programs for MinIO do: without a role or a region, and with a policy.
func sessions(ctx context.Context, endpoint *url.URL, bucket string) error {
	for _, role := range []string{"", "arn:xxx:xxx:xxx:xxxx"} {
		creds, err := credentials.NewSTSAssumeRole(endpoint.String(), credentials.STSAssumeRoleOptions{
			AccessKey: os.Getenv("AWS_ACCESS_KEY_ID"), SecretKey: os.Getenv("AWS_SECRET_ACCESS_KEY"), RoleARN: role,
			Policy: `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::` + bucket + `/table/*"}]}`,
		})
		if err != nil {
			return err
		}
		c, err := minio.New(endpoint.Host, &minio.Options{Creds: creds})
		if err != nil {
			return err
		}
		if _, err := c.PutObject(ctx, bucket, "table/a", strings.NewReader("a"), 1, minio.PutObjectOptions{}); err != nil {
			return err
		}
		_, err = c.PutObject(ctx, bucket, "other/a", strings.NewReader("a"), 1, minio.PutObjectOptions{})
		if minio.ToErrorResponse(err).Code != "AccessDenied" {
			return fmt.Errorf("got %v outside the session policy, want AccessDenied", err)
		}
	}
	return nil
}
