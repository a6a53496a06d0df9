package mc

import (
	"errors"
	"os"
	"path/filepath"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
)

func makeBucket(c *call) error {
	return forEachArg(c.Words, func(arg string) error {
		if filepath.IsAbs(arg) { // in the server's volume, it becomes a bucket at the next start
			return os.MkdirAll(arg, 0o755)
		}
		p, err := c.parseInBucket(arg)
		if err != nil {
			return err
		}
		// cairn, like AWS, accepts the creation of a bucket that exists. Scripts rely on an error.
		_, err = p.server.Head(c.ctx, p.bucket)
		if _, responded := errors.AsType[*s3client.Error](err); err != nil && !responded {
			return err
		}
		existed := err == nil
		if !existed {
			err = c.createBucket(p)
			existed = s3client.HasCode(err, "BucketAlreadyOwnedByYou")
		}
		switch {
		case existed && !c.Has("ignore-existing") && p.key == "":
			return errors.New("the bucket already exists, and you already own it; --ignore-existing accepts that")
		case err != nil && !existed:
			return err
		}
		if c.Has("with-versioning") {
			if err := c.putVersioning(p, "Enabled"); err != nil {
				return err
			}
		}
		if p.key != "" {
			if err := p.server.Do(c.ctx, client.Request{Method: "PUT", Path: p.asDir().path()}); err != nil {
				return err
			}
		}
		if existed {
			return c.print(fields{"bucket": arg}, "Bucket %s exists.", arg)
		}
		return c.print(fields{"bucket": arg}, "Bucket %s created.", arg)
	})
}

func (c *call) createBucket(p location) error {
	r := client.Request{Method: "PUT", Path: p.bucket}
	if c.Has("with-lock") {
		r.Header = client.Map{"X-Amz-Bucket-Object-Lock-Enabled": "true"}
	}
	if region := c.Value("region"); region != "" && region != "us-east-1" {
		r.Body = []byte(xmlElement("CreateBucketConfiguration", xmlText("LocationConstraint", region)))
	}
	return p.server.Do(c.ctx, r)
}

func removeBucket(c *call) error {
	return forEachArg(c.Words, func(arg string) error {
		p, err := c.parseBucket(arg)
		if err != nil {
			return err
		}
		if c.Has("force") {
			err = c.removeAll(client.Listing{Bucket: p.bucket, Recursive: true, Versions: true}, p, nil)
		}
		if err == nil {
			err = p.server.Do(c.ctx, client.Request{Method: "DELETE", Path: p.bucket})
		}
		switch {
		case c.Has("force") && s3client.HasCode(err, "NoSuchBucket"):
			return nil
		case s3client.HasCode(err, "BucketNotEmpty") && !c.Has("force"):
			return errors.New("the bucket is not empty; --force deletes it with all its objects")
		case err != nil:
			return err
		}
		return c.print(fields{"bucket": arg}, "Bucket %s removed.", arg)
	})
}
