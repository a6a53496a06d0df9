package admin

import (
	"cairn/server/status"
)

// Operations for the audit trail.
var (
	GetAudit = Endpoint[None, status.Audit]{
		pattern: "GET /v1/audit", action: "cairn:GetAudit", errors: lookupErrors,
		doc: "The destination and the progress of the audit trail.",
	}
	EnableAudit = Command[*status.Trail]{
		pattern: "PUT /v1/audit", action: "cairn:ChangeAudit", errors: lookupErrors, request: plainJSONBody[status.Trail]("the trail"),
		doc: "Enables or changes the audit trail. After the response, every node records requests.",
	}
	DisableAudit = Command[None]{
		pattern: "DELETE /v1/audit", action: "cairn:ChangeAudit", errors: lookupErrors,
		doc: "Disables the audit trail.",
	}
	FindRecords = Endpoint[*status.AuditQuery, AuditResponse]{
		pattern: "POST /v1/audit/records", action: "cairn:FindRecords", errors: userErrors,
		doc:     "Finds the newest audit records for a query.",
		request: plainJSONBody[status.AuditQuery]("the query"),
	}
)

// AuditResponse is the response to /v1/audit/records.
type AuditResponse struct {
	Records []status.AuditRecord `json:"records"`           // newest first
	Missing []string             `json:"missing,omitempty"` // nodes that could not be queried, and why
}
