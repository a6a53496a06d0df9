package s3api

import (
	"encoding/json"
	"errors"
	"strconv"

	"cairn/s3api/objects"
	"cairn/s3api/rules/website"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
)

// websiteBytesMax limits the stored website configuration of a bucket.
const websiteBytesMax = 128 << 10

func websiteSetting() setting {
	return setting{
		sub: "website", get: "GetBucketWebsite", put: "PutBucketWebsite", del: "DeleteBucketWebsite",
		read: "s3:GetBucketWebsite", write: "s3:PutBucketWebsite", remove: "s3:DeleteBucketWebsite",
		absent: s3err.NoSuchWebsiteConfiguration, kept: named(objects.WebsiteSetting, "WebsiteConfiguration", parseWebsite, func(w *s3xml.Writer, kept []byte) {
			if c := websiteOf(kept); c != nil {
				w.Website(c)
			}
		}),
	}
}

// parseWebsite converts a document to its stored format.
func parseWebsite(doc []byte) ([]byte, error) {
	c, err := s3xml.ParseWebsite(doc)
	var many *s3xml.TooMany
	switch {
	case errors.As(err, &many):
		return nil, s3err.New(s3err.InvalidRequest, "A website configuration has at most "+strconv.Itoa(many.Max)+" routing rules.")
	case err != nil:
		return nil, xmlError(err)
	}
	if err := website.Check(c); err != nil {
		return nil, err
	}
	kept, err := json.Marshal(c)
	if err == nil && len(kept) > websiteBytesMax {
		return nil, s3err.Exceeded(s3err.EntityTooLarge, websiteBytesMax, "bytes for a website configuration")
	}
	return kept, err
}

// websiteOf returns the configuration that parseWebsite has encoded; nil if it cannot be read.
func websiteOf(kept []byte) *s3xml.Website {
	c := &s3xml.Website{}
	if json.Unmarshal(kept, c) != nil {
		return nil
	}
	return c
}
