package cli

import (
	"context"
	"errors"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type authCmd struct {
	Explain authExplainCmd `cmd:"" effect:"reads" help:"Explain why an action is allowed or denied, or why a request was denied."`
}

type authExplainCmd struct {
	Flags      adminFlags `embed:""`
	As         string     `name:"as" placeholder:"USER" help:"Caller to check: a user of the root account, an account, the ARN of a user or role, or anonymous."`                  //nolint:lll // a tag cannot be wrapped
	Conditions []string   `name:"condition" sep:"none" placeholder:"KEY=VALUE" help:"Value of a condition key of the request, such as aws:SourceIp=10.0.0.1. Repeat it for more."` //nolint:lll // a tag cannot be wrapped
	Groups     []string   `name:"group" sep:"none" placeholder:"GROUP" help:"With a role: a group at the identity provider. Repeat it for more."`                                  //nolint:lll // a tag cannot be wrapped
	JSON       bool       `name:"json" help:"Print JSON, for programs."`
	What       string     `arg:"" name:"action" help:"The action, such as s3:GetObject. Without --as: the ID of a denied request."`
	On         string     `arg:"" optional:"" name:"resource" help:"BUCKET, BUCKET/KEY or an ARN."`
}

// Help is shown under the usage line.
func (authExplainCmd) Help() string {
	return `Connects to the server's admin address with the root credentials.

With --as, it shows the policy statement that decides, or the missing permission: cairn auth explain --as ann s3:GetObject photos/2026/a.jpg

With a request ID (RequestId in the response, x-amz-request-id in its headers), it shows why the request was denied.` +
		" Each node remembers its last thousand denied requests, and any node finds them."
}

// Run is called by kong.
func (e *authExplainCmd) Run(ctx context.Context, d Deps) error {
	q := admin.ExplainQuery{As: e.As, Action: e.What, Resource: e.On, Context: e.Conditions, Groups: e.Groups}
	switch {
	case e.As == "" && e.On != "":
		return errors.New("specify the caller with --as USER")
	case e.As == "":
		q = admin.ExplainQuery{Request: e.What}
	case e.On == "":
		return errors.New("specify the resource: BUCKET, BUCKET/KEY or an ARN")
	}
	client, err := e.Flags.client(d)
	if err != nil {
		return err
	}
	out, err := admin.ExplainAccess.Call(ctx, client, q)
	if err != nil {
		return explain(client, err)
	}
	if e.JSON {
		return terminal.NewEncoder(d.Stdout).Encode(out)
	}
	show.Explanation(d.Stdout, &out)
	return nil
}
