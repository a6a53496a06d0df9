package console

import (
	"io"
	"net/http"

	"cairn/s3api/auth/iam"
)

// policyWarnings responds with the parts of a policy that have no effect. IAM's protocol has no place for warnings.
func policyWarnings(w http.ResponseWriter, r *http.Request) {
	doc, _ := io.ReadAll(r.Body) // it is in memory
	answer(w, http.StatusOK, append([]string{}, iam.PolicyWarnings(string(doc))...))
}
