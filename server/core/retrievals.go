package core

import (
	"fmt"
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

// retrievalTrouble returns the text of the condition archive-unreadable, or "".
func retrievalTrouble(f *lifecycle.RetrievalFailure) string {
	if f == nil {
		return ""
	}
	return fmt.Sprintf("The data of %s/%q cannot be read (%v). Restores that wait: %d. Bring back the drives that are down, or delete the version if it is lost",
		f.Bucket, f.Key, f.Err, f.Count)
}
