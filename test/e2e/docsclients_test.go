//go:build e2e

package e2e

import (
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit"
)

// clientPage is what a page of the manual describes in words, or expects to exist, before its commands for clients.
type clientPage struct {
	before string   // a script
	fills  []string // pairs of a placeholder and the shell expression for its value
}

// clientPages returns the pages to run. TestManualCommandBlocksWork fails for a page that is missing here.
func clientPages() map[string]clientPage {
	return map[string]clientPage{
		"guides/audit":            {before: "cairn audit start --file"},
		"reference/configuration": {},
		"guides/encryption":       {},
		"guides/encryption-keys": {fills: []string{
			"KEY", "$KEY",
			"aws kms create-key --description scans", "KEY=$(aws kms create-key --description scans | jq -r .KeyMetadata.KeyId)",
		}},
		"guides/openid-connect": {before: `sed -n '/^{"Version"/,/^}]}/p' "$PAGE" | sed "s/123456789012/$ACCOUNT/" > staff.json`},
		"guides/partial-backups": {before: `echo kept | aws s3 cp - s3://photos/kept
printf '[cairn]\ntype = s3\nprovider = Other\nenv_auth = true\nendpoint = %s\n[elsewhere]\ntype = local\n' "$AWS_ENDPOINT_URL" > "$RCLONE_CONFIG"`},
		"guides/websites":         {},
		"guides/quotas-and-usage": {},
	}
}

// clientCommands returns the commands for clients in the blocks of a page that have no mark. A command continues on
// indented lines.
func clientCommands(page string) string {
	var script strings.Builder
	client := regexp.MustCompile(`(?m)^(?:(?:aws|rclone|export|eval) |.*\| jq ).*\n(?: .*\n)*`)
	for _, block := range regexp.MustCompile("(?ms)^(<!-- [a-z: ]+ -->\n)?```sh\n(.*?)^```").FindAllStringSubmatch(page, -1) {
		if block[1] == "" {
			script.WriteString(strings.Join(client.FindAllString(block[2], -1), ""))
		}
	}
	return script.String()
}

// TestDocsClientCommandsWork runs the manual's commands for aws-cli and rclone as they are written.
// TestManualCommandBlocksWork in test/integration runs the commands of cairn between them.
func TestDocsClientCommandsWork(t *testing.T) {
	t.Parallel()
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	p, aws := start(t), awsOnPath(t)
	env := append(p.env(), "PATH="+filepath.Dir(bin)+":"+aws+":"+os.Getenv("PATH"), "CAIRN_DATA_DIR="+p.data, "CAIRN_LISTEN="+p.host, "CAIRN_ADMIN_LISTEN="+p.admin, "RCLONE_CONFIG=rclone.conf")
	account := command(t, env, t.TempDir(), "bash", "-euc", "aws s3 mb s3://photos >/dev/null; aws sts get-caller-identity --query Account --output text")
	pages := clientPages()
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		page, file := pages[name], testkit.RepoPath("docs", name+".md")
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		commands := clientCommands(string(text))
		if commands == "" {
			t.Errorf("docs/%s.md has no commands for clients: remove it from clientPages", name)
		}
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, "bash", "-xeuo", "pipefail", "-c", page.before+"\n"+strings.NewReplacer(page.fills...).Replace(commands))
			cmd.Dir = t.TempDir()
			cmd.Env = append(cmd.Env, env...)
			cmd.Env = append(cmd.Env, "HOME="+cmd.Dir, "PAGE="+file, "ACCOUNT="+strings.TrimSpace(account))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("want the manual's commands to succeed, got %v\n%s", err, out)
			}
		})
	}
}
