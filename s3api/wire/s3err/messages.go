package s3err

import (
	"strings"

	"cairn/storage/base/errs"
)

const versionsLeft = "The bucket you tried to delete is not empty. You must delete all versions in the bucket."

// changesLeft is cairn's own, because AWS does not wait for replication. Most clients show nothing but this sentence.
const changesLeft = "The bucket you tried to delete has changes that have not been replicated yet. Wait until they have arrived, or remove its replication rules."

// historyLeft is cairn's own, too. The bucket looks empty to the client.
const historyLeft = "The bucket you tried to delete keeps removed objects in its history. Wait until their period has ended, or ask the operator to purge them."

// CauseHistory is the element Cause of a response with historyLeft.
const CauseHistory = "history"

// messages returns AWS's sentences for a code, in addition to the default message. A sentence that ends with a space
// is the beginning of one that contains values. open means that AWS uses many sentences with the code, so that cairn's
// own message can replace an unknown one.
func (c Code) messages() (list []string, open bool) {
	switch c {
	case AccessForbidden:
		return []string{"CORSResponse: "}, false
	case BucketNotEmpty:
		return []string{versionsLeft, changesLeft, historyLeft}, false
	case IncompleteBody:
		return []string{"The request body terminated unexpectedly"}, false
	case UserKeyMustBeSpecified:
		return []string{"Bucket POST must contain a field named "}, false
	case EntityTooLarge, EntityTooSmall, InternalError, InvalidBucketName, InvalidObjectState, InvalidPart, InvalidPartOrder, InvalidToken, InvalidURI, MalformedACLError, MalformedTrailerError,
		MalformedXML, MetadataTooLarge, MissingContentLength, RequestTimeout, ServiceUnavailable, SignatureDoesNotMatch, SlowDown:
		return nil, false
	}
	return nil, true
}

// hasMessage reports whether AWS uses a message with the code, or could use it.
func (c Code) hasMessage(message string) bool {
	list, open := c.messages()
	if open || message == c.Message() {
		return true
	}
	for _, s := range list {
		if s == message || strings.HasSuffix(s, " ") && strings.HasPrefix(message, s) {
			return true
		}
	}
	return false
}

// awsMessageOf returns AWS's sentence for an error of package errs if it depends on more than the code, or ""
// otherwise.
func awsMessageOf(e *errs.Error) string {
	switch {
	case e.Kind == errs.ObjectLocked:
		return "Access Denied because object protected by object lock."
	case e.Reason == errs.UnsentChanges:
		return changesLeft
	case e.Reason == errs.HistoryLeft:
		return historyLeft
	case e.Kind == errs.BucketNotEmpty && e.Detail != "":
		return versionsLeft
	}
	return awsMessageOfRejection(e)
}
