package core

import (
	"time"

	"cairn/s3api/objects"
	"cairn/server/lifecycle"
	"cairn/storage/base/worker"
)

// makeRetriever creates the worker that completes the restores of archived versions.
func (c *Core) makeRetriever() *lifecycle.Retriever {
	return lifecycle.NewRetriever(lifecycle.RetrieverConfig{Meta: c.Meta, Groups: c.Groups, Objects: c.Objects})
}

func retrieverOptions() worker.Options {
	return worker.Options{Interval: objects.RetrievalLead / 2, BackoffMax: time.Minute}
}
