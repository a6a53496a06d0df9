package failover

import "strings"

// stateRow.Problems stores only texts, and other releases read and write the same row. So the beginnings that tell the problems
// apart are a stored format, although operators read them too. They never change.

const keyProblemPrefix = "KMS key "

func isKeyProblem(text string) bool { return strings.HasPrefix(text, keyProblemPrefix) }

// bucketProblemPrefix begins the response with which a secondary rejects a bucket.
func bucketProblemPrefix(name string) string { return "bucket " + name + " does not replicate: " }

func isBucketProblem(text, name string) bool {
	return strings.HasPrefix(text, bucketProblemPrefix(name))
}
