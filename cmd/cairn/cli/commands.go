package cli

import (
	"cmp"
	"context"
	"text/tabwriter"
	"time"

	"github.com/alecthomas/kong"

	"cairn/server/admin"
	"cairn/storage/terminal"
)

// commands is the root of the command line. Each command that can run has the tag effect, the worst that it does to a
// store:
//
//   - reads: it changes nothing.
//   - changes: it takes nothing away, or a command can undo it. It needs an operation in test/model.
//   - removes: it empties, forgets or overwrites something. It must also be a remover.
type commands struct {
	Server      serverCmd      `cmd:"" effect:"changes" help:"Start the server."`
	Status      statusCmd      `cmd:"" effect:"reads" help:"Show the health, capacity and redundancy of a running store."`
	Verify      verifyCmd      `cmd:"" effect:"changes" help:"Check that every object has all of its shards."`
	Cluster     clusterCmd     `cmd:"" help:"Add and remove nodes, finish upgrades, pause data movement."`
	Drive       driveCmd       `cmd:"" help:"List, replace or retire drives."`
	Plan        planCmd        `cmd:"" effect:"reads" help:"Calculate the usable space and protection of drives before you buy them."`
	Protect     protectCmd     `cmd:"" effect:"removes" help:"Show or choose the failures that objects must survive."`
	Media       mediaCmd       `cmd:"" effect:"removes" help:"Show or choose which storage classes use SSDs or hard disks."`
	Recover     recoverCmd     `cmd:"" effect:"removes" help:"Recover metadata after a permanent loss of quorum."`
	Bucket      bucketCmd      `cmd:"" help:"Manage buckets and their history."`
	Apply       applyCmd       `cmd:"" effect:"changes" help:"Set up buckets, users and policies from a file."`
	Export      exportCmd      `cmd:"" effect:"reads" help:"Print the buckets, users and policies as a file to apply."`
	User        userCmd        `cmd:"" help:"Manage users and their access keys."`
	LDAP        ldapCmd        `cmd:"" name:"ldap" help:"Let the users of LDAP or Active Directory sign in."`
	Keys        keysCmd        `cmd:"" help:"Manage encryption keys."`
	Lifecycle   lifecycleCmd   `cmd:"" help:"Show lifecycle activity, or simulate rules."`
	Encrypt     encryptCmd     `cmd:"" help:"Encrypt objects that were stored unencrypted."`
	Usage       usageCmd       `cmd:"" effect:"reads" help:"Show storage usage by bucket and class, or the report of a month."`
	Limits      limitsCmd      `cmd:"" help:"Show and set quotas and rate limits."`
	Inventory   inventoryCmd   `cmd:"" effect:"reads" help:"List the contents of a bucket as CSV, like S3 Inventory."`
	Backup      backupCmd      `cmd:"" help:"Back up the metadata of a running store."`
	Restore     restoreCmd     `cmd:"" help:"Restore lost metadata from a backup, or a lost data directory from the drives."`
	Salvage     salvageCmd     `cmd:"" help:"Read objects directly from drives, without metadata."`
	Aside       asideCmd       `cmd:"" help:"Delete metadata that cairn has set aside."`
	Events      eventsCmd      `cmd:"" help:"Manage event targets; read and replay events."`
	Site        siteCmd        `cmd:"" help:"Register other stores as destinations of replication."`
	Replication replicationCmd `cmd:"" help:"Replicate buckets to other sites; show the lag; compare sites."`
	Import      importCmd      `cmd:"" help:"Migrate from MinIO or another S3 store without downtime."`
	Audit       auditCmd       `cmd:"" help:"Record all requests and search the audit trail."`
	Alarms      alarmsCmd      `cmd:"" help:"Show and acknowledge alarms; choose who is notified."`
	Workers     workersCmd     `cmd:"" effect:"reads" help:"Show the state and last error of background services."`
	Trace       traceCmd       `cmd:"" effect:"reads" help:"Show live requests of all nodes, with their timings."`
	Doctor      doctorCmd      `cmd:"" effect:"reads" help:"Test drives, network, clocks and limits; write a support archive."`
	Mapping     mappingCmd     `cmd:"" help:"Map groups of company logins to IAM groups."`
	Auth        authCmd        `cmd:"" help:"Explain why a request is allowed or denied."`
	Context     contextCmd     `cmd:"" help:"Save remote stores under names, for --context."`
	Credentials credentialsCmd `cmd:"" effect:"reads" help:"Show the root access key and where it is stored."`
	Dev         devCmd         `cmd:"" effect:"changes" help:"Run a multi-node test cluster on this machine."`
	Health      healthCmd      `cmd:"" effect:"reads" help:"Check whether a server is ready (exit code 0)."`
	Help        helpCmd        `cmd:"" effect:"reads" help:"Show help for a command."`
	Version     versionCmd     `cmd:"" effect:"reads" help:"Print the version."`
	Try         tryCmd         `cmd:"" effect:"changes" help:"Test a store end to end: write, read and delete objects."`
	Completion  completionCmd  `cmd:"" effect:"reads" help:"Generate a shell completion script."`
	Manual      manualCmd      `cmd:"" effect:"reads" hidden:"" help:"Write the manual pages to a directory."`

	VersionFlag kong.VersionFlag `name:"version" hidden:"" help:"Print the version."`
}

type helpCmd struct {
	Command []string `arg:"" optional:"" name:"command" help:"The command, for example 'cairn help cluster token'. Without one, all commands."`
}

// Run is called by kong.
func (h *helpCmd) Run(ctx context.Context, d Deps) error {
	return execute(ctx, append(h.Command, "--help"), d)
}

type workersCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (w *workersCmd) Run(ctx context.Context, d Deps) error {
	return w.Flags.withClient(ctx, d, func(ctx context.Context, client *admin.Client) error {
		workers, err := admin.ListWorkers.Call(ctx, client, admin.None{})
		if err != nil {
			return err
		}
		if w.JSON {
			return printJSON(d.Stdout, workers)
		}
		table := tabwriter.NewWriter(d.Stdout, 0, 0, 2, ' ', 0)
		terminal.Fprintf(table, "NODE\tWORKER\tSTATE\tLAST RUN\tLAST ERROR\n")
		for _, row := range workers {
			lastRun, lastError := "-", cmp.Or(row.LastError, "-")
			if row.LastRun != nil {
				lastRun = row.LastRun.UTC().Format(time.RFC3339)
			}
			if row.LastErrorAt != nil {
				lastError = row.LastErrorAt.UTC().Format(time.RFC3339) + " " + lastError
			}
			terminal.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", row.Node, cmp.Or(row.Name, "-"), row.State, lastRun, lastError)
		}
		return table.Flush()
	})
}
