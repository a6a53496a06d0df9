package main

import (
	"context"
	"encoding/xml"
	"fmt"
	"net/http"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
)

// cleanUp deletes the prefix, and the bucket if the trial has created it. A good key may not delete versions, so that is no failure.
func (t *trial) cleanUp(ctx context.Context) error {
	at := t.place.Location
	versionsErr := t.deleteAll(ctx, true)
	if client.HasCode(versionsErr, "NoSuchBucket") {
		fmt.Println("The trial has written nothing.")
		return nil
	}
	if err := t.deleteAll(ctx, false); err != nil {
		return fmt.Errorf("files remain in s3://%s/%s, so delete them yourself: %w", at.Bucket, at.Prefix, err)
	}
	fmt.Printf("The files in s3://%s/%s are deleted.\n", at.Bucket, at.Prefix)
	if versionsErr != nil {
		fmt.Println("If the bucket has versioning, their old versions stay until a rule frees them:", versionsErr)
	}
	if !t.newBucket {
		return nil
	}
	if _, err := t.sendToProvider(ctx, http.MethodDelete, "", ""); err != nil {
		fmt.Printf("The new bucket %s stays: %v\n", at.Bucket, err)
	} else {
		fmt.Printf("The new bucket %s is deleted.\n", at.Bucket)
	}
	return nil
}

// deleteAll deletes the current files of the prefix, or all their versions.
func (t *trial) deleteAll(ctx context.Context, versions bool) error {
	prefix := t.place.Location.Prefix
	get := func(query string, out *client.ListResult) error {
		body, err := t.sendToProvider(ctx, http.MethodGet, "", query)
		if err != nil {
			return err
		}
		return xml.Unmarshal(body, out)
	}
	for entry, err := range client.List(client.ListQuery{Prefix: prefix, Versions: versions}, get) {
		if err != nil {
			return err
		}
		if !strings.HasPrefix(entry.Key, prefix) {
			return fmt.Errorf("the provider lists %q, which is outside the prefix", entry.Key)
		}
		query := ""
		if entry.Version != "" {
			query = "versionId=" + sigv4.EscapeQuery(entry.Version)
		}
		if _, err := t.sendToProvider(ctx, http.MethodDelete, entry.Key, query); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) sendToProvider(ctx context.Context, method, key, query string) ([]byte, error) {
	r := &client.Request{Method: method, Bucket: t.place.Location.Bucket, Key: key, Query: query, Idempotent: true}
	_, body, err := t.link.Do(ctx, r, bodyBytesMax)
	return body, err
}
