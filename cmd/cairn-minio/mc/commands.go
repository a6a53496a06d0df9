package mc

import (
	"fmt"
	"slices"
	"strings"

	"cairn/cmd/cairn-minio/cmdline"
)

// command is one row of the table of commands.
type command struct {
	names string // its spellings, separated by "|"; the first is the present one
	args  string // optional ones are in brackets; "..." allows more
	flags cmdline.Flags
	run   func(*call) error
}

const copyFlags = "attr= storage-class|sc= tags= preserve|a md5 disable-multipart "

func commands() []command {
	return slices.Concat([]command{
		{"alias set|alias s|config host add", "ALIAS URL [ACCESSKEY] [SECRETKEY] [API]", "api= path= lookup=", setAlias},
		{"alias list|alias ls|config host list|config host ls", "[ALIAS]", "", listAliases},
		{"alias remove|alias rm|config host remove|config host rm", "ALIAS", "", removeAlias},
		{"ready", "ALIAS", "cluster-read", ready},
		{"ping", "ALIAS", "count|c= error-count|e= interval|i= exit|x", ping},
		{"mb", "ALIAS/BUCKET...", "ignore-existing|p region= with-lock|l with-versioning", makeBucket},
		{"rb", "ALIAS/BUCKET...", "force dangerous", removeBucket},
		{"ls", "PATH...", "recursive|r versions", list},
		{"find", "PATH", "name=", findObjects},
		{"stat", "PATH...", "", stat},
		{"cat", "PATH...", "", cat},
		{"pipe", "PATH", copyFlags, pipe},
		{"cp", "SOURCE... TARGET", copyFlags + "recursive|r", copyObjects},
		{"mirror", "SOURCE TARGET", copyFlags + "overwrite|force remove exclude=", mirror},
		{"rm", "PATH...", "recursive|r force dangerous versions", remove},
		{"anonymous set|policy set|policy", "PERMISSION ALIAS/BUCKET[/PREFIX]", "recursive|r", setAnonymous},
		{"anonymous get|policy get", "ALIAS/BUCKET[/PREFIX]", "", getAnonymous},
		{"anonymous set-json|policy set-json", "FILE ALIAS/BUCKET", "", setPolicy},
		{"anonymous get-json|policy get-json", "ALIAS/BUCKET", "", documentCommand("policy", "NoSuchBucketPolicy", "{}")},
		{"anonymous list|policy list", "ALIAS/BUCKET[/PREFIX]", "", listAnonymous},
		{"anonymous links|policy links", "ALIAS/BUCKET[/PREFIX]", "recursive|r", listLinks},
		{"version enable", "ALIAS/BUCKET", "", setVersioning("Enabled")},
		{"version suspend", "ALIAS/BUCKET", "", setVersioning("Suspended")},
		{"version info", "ALIAS/BUCKET", "", getVersioning},
		{"retention set", "MODE VALIDITY PATH", "default recursive|r bypass", setRetention},
		{"retention info", "PATH", "default recursive|r", getRetention},
		{"retention clear", "PATH", "default recursive|r", clearRetention},
		{"legalhold set", "PATH", "recursive|r", legalHoldCommand("ON")},
		{"legalhold info", "PATH", "recursive|r", legalHoldCommand("")},
		{"legalhold clear", "PATH", "recursive|r", legalHoldCommand("OFF")},
		{"encrypt set", "sse-s3|sse-kms [KEY] ALIAS/BUCKET", "", setEncryption},
		{"encrypt info", "ALIAS/BUCKET", "", getEncryption},
		{"encrypt clear", "ALIAS/BUCKET", "", clearCommand("encryption")},
		{"cors set", "ALIAS/BUCKET FILE", "", setCORS},
		{"cors get", "ALIAS/BUCKET", "", documentCommand("cors", "NoSuchCORSConfiguration", "No bucket CORS configuration found.")},
		{"cors remove|cors rm", "ALIAS/BUCKET", "", clearCommand("cors")},
		{"tag set", "PATH KEY=VALUE[&KEY=VALUE]", "recursive|r", tagCommand(setTags)},
		{"tag list|tag ls", "PATH", "recursive|r", tagCommand(listTags)},
		{"tag remove|tag rm", "PATH", "recursive|r", tagCommand(removeTags)},
		{"quota set", "ALIAS/BUCKET", "size|hard=", setQuota},
		{"quota info", "ALIAS/BUCKET", "", getQuota},
		{"quota clear", "ALIAS/BUCKET", "", clearQuota},
		{"admin bucket quota", "ALIAS/BUCKET", "size|hard= clear", quota},
		{"event add", "ALIAS/BUCKET ARN", "event|events= prefix= suffix= ignore-existing|p", addEventRule},
		{"event list|event ls", "ALIAS/BUCKET [ARN]", "", listEventRules},
		{"event remove|event rm", "ALIAS/BUCKET [ARN]", "event|events= prefix= suffix= force", removeEventRules},
	}, lifecycleCommands(), adminCommands(), policyCommands(), accessKeyCommands())
}

// commandNames returns all spellings of all commands.
func commandNames() (all []string) {
	for _, cmd := range commands() {
		all = append(all, strings.Split(cmd.names, "|")...)
	}
	return all
}

func hasWordPrefix(words []string, name string) bool {
	want := strings.Fields(name)
	return len(words) >= len(want) && slices.Equal(words[:len(want)], want)
}

// findCommand returns the command with the longest name that the words begin with, and that name.
func findCommand(words []string) (found *command, name string) {
	for _, cmd := range commands() {
		for n := range strings.SplitSeq(cmd.names, "|") {
			if hasWordPrefix(words, n) && len(n) > len(name) {
				found, name = &cmd, n
			}
		}
	}
	return found, name
}

func (cmd *command) accepts(n int) bool {
	args := strings.Fields(cmd.args)
	required := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg[0] == '[' })
	return n >= len(required) && (n <= len(args) || strings.Contains(cmd.args, "..."))
}

func (cmd *command) usage() string {
	text, _, _ := strings.Cut("mc "+cmd.names, "|")
	for flag := range strings.FieldsSeq(string(cmd.flags)) {
		name, _, _ := strings.Cut(strings.TrimSuffix(flag, "="), "|")
		if strings.HasSuffix(flag, "=") {
			name += " VALUE"
		}
		text += " [--" + name + "]"
	}
	return text + " " + cmd.args
}

// alternatives returns advice for commands that are not supported. It names only what the image has.
func alternatives() map[string]string {
	return map[string]string{
		"admin config":     "set variables on the server instead, such as MINIO_NOTIFY_WEBHOOK_ENABLE_NAME (docs/guides/minio-image.md)",
		"admin kms":        "see 'cairn keys --help'",
		"admin service":    "restart the container",
		"admin heal":       "use 'cairn verify'",
		"admin trace":      "use 'cairn trace'",
		"admin speedtest":  "use 'cairn doctor'",
		"support":          "use 'cairn doctor'",
		"admin logs":       "use 'cairn audit find'",
		"admin prometheus": "cairn serves /metrics on its admin address (docs/guides/monitoring.md)",
		"watch":            "use 'cairn events tail'",
		"replicate":        "see 'cairn help replication' (docs/guides/replication.md)",
		"update":           "use a newer image",
		"ilm tier":         "cairn has no remote tiers: give --transition-tier a storage class, such as STANDARD_IA",
		"mv":               "use mc cp, and then mc rm",
		"put":              "use mc cp",
		"get":              "use mc cp",
		"head":             "use mc cat with head",
		"du":               "use 'cairn usage'",
		"tree":             "use mc ls --recursive",
		"share":            "create a share link in the console, or use mc anonymous set download",
	}
}

// unsupported names the command without its arguments, which may be secrets.
func unsupported(words []string) error {
	n := 1
	for n < len(words) && slices.ContainsFunc(commandNames(), func(name string) bool { return strings.HasPrefix(name, strings.Join(words[:n], " ")+" ") }) {
		n++
	}
	advice := "mc --help lists the supported commands"
	for name, text := range alternatives() {
		if hasWordPrefix(words, name) {
			advice = text
		}
	}
	return fmt.Errorf("%q is not supported by the mc of cairn-minio: %s", strings.Join(words[:n], " "), advice)
}
