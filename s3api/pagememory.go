package s3api

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/s3api/wire/routing"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// Estimates of the memory for the rows that a request decodes and the response that it builds from them. They assume
// the longest keys, because nothing is known about the rows before they are read.
const (
	objectEntryBytes   = 8 << 10  // an object or version in a listing
	detailedEntryBytes = 32 << 10 // an entry with its metadata and tags, which includes every upload
	partEntryBytes     = 2 << 10
	bucketEntryBytes   = 1 << 10
	rulesBytes         = 8 << 20  // the response with a bucket's list of rules
	callBytes          = 16 << 20 // a page of IAM or another service, whose documents are escaped and copied
	commandPerByte     = 2        // for each byte of a decoded document: the command that it becomes, and its result

	// PageBytes is the memory for an ordinary page of a listing. See Config.PageBytesMax.
	PageBytes = listMax * objectEntryBytes

	pageBytesFree = 64 << 10 // up to this much is part of what every request may use
	pageWait      = 10 * time.Second
)

// reservePage waits for the memory in which the request builds its response, first come, first served. A request calls
// it before it reads rows, and never while it waits for its client. It replaces an earlier reservation, so that two
// requests cannot wait for each other. A page counts with at most half of the budget, so that one request
// whose metadata does not respond cannot stop all others.
func (q *request) reservePage(n int64) error {
	q.releasePage()
	if n <= pageBytesFree || q.isSubrequest {
		return nil
	}
	n = min(n, q.h.cfg.PageBytesMax/2)
	if !q.h.pageMemory.TryAcquire(n) {
		ctx, cancel := context.WithTimeout(q.r.Context(), pageWait)
		defer cancel()
		if q.h.pageMemory.Acquire(ctx, n) != nil {
			return s3err.Explain(s3err.SlowDown, "", sentenceOf(routing.NoMemory(q.h.cfg.PageBytesMax)))
		}
	}
	q.pageBytes = n
	return nil
}

// releasePage ends the reservation. From then on, holdAnswer counts the finished response.
func (q *request) releasePage() {
	if q.pageBytes > 0 {
		q.h.pageMemory.Release(q.pageBytes)
		q.pageBytes = 0
	}
}

// reserveListing is reservePage for a listing of a bucket with this many entries.
func (q *request) reserveListing(entries int) error {
	if q.op.name == "ListMultipartUploads" || q.listsMetadata() {
		return q.reservePage(int64(entries) * detailedEntryBytes)
	}
	return q.reservePage(int64(entries) * objectEntryBytes)
}

// reserveRules is reservePage for the operations that return a setting of up to a thousand rules.
func (q *request) reserveRules() error {
	if q.op.method != http.MethodGet {
		return nil
	}
	switch q.op.sub {
	case "lifecycle", "replication", "intelligent-tiering", "notification", "cors", "website":
		return q.reservePage(rulesBytes)
	}
	return nil
}

// reserveCall is reservePage for an action of a service other than S3, such as iam:ListUsers. An action counts as a
// listing unless readsFewRows knows better. Anonymous callers cannot list anything.
func (q *request) reserveCall(action string) error {
	if q.acct.ID == "" || readsFewRows(action) {
		return nil
	}
	if q.reservePage(callBytes) != nil {
		return q.noMemoryForCall()
	}
	return nil
}

// noMemoryForCall returns an error that is 503 in every protocol. IAM and KMS would send SlowDown with 400.
func (q *request) noMemoryForCall() error {
	return errs.New(errs.Busy, "", "", routing.NoMemory(q.h.cfg.PageBytesMax).Error())
}

// readsFewRows reports whether an action needs no page. Programs call STS and KMS's cryptography at a high rate, so
// these must not queue behind listings. Changes can wait for other nodes, and would keep listings out meanwhile.
func readsFewRows(action string) bool {
	service, name, _ := strings.Cut(action, ":")
	if service == "sts" || action == "kms:DescribeKey" {
		return true
	}
	verbs := [...]string{
		"Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKey", "GenerateRandom",
		"Add", "Attach", "Change", "Create", "Delete", "Detach", "Put", "Remove", "Set", "Tag", "Untag", "Update",
	}
	return slices.ContainsFunc(verbs[:], func(verb string) bool { return strings.HasPrefix(name, verb) })
}
