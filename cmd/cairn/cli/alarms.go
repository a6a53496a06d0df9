package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/terminal"
)

type alarmsCmd struct {
	List        alarmListCmd    `cmd:"" effect:"reads" default:"withargs" help:"List the alarms that need attention."`
	Acknowledge alarmAckCmd     `cmd:"" effect:"changes" help:"Take responsibility for an alarm and stop its reminders."`
	Silence     alarmSilenceCmd `cmd:"" effect:"changes" help:"Stop notifications about an alarm for some time."`
	Tell        alarmTellCmd    `cmd:"" effect:"removes" help:"Choose the event targets that are notified of alarms."`
}

type alarmListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (l *alarmListCmd) Run(ctx context.Context, d Deps) error {
	return l.Flags.withClient(ctx, d, func(ctx context.Context, c *admin.Client) error {
		all, err := admin.GetAlarms.Call(ctx, c, admin.None{})
		if err != nil {
			return err
		}
		if l.JSON {
			enc := terminal.NewEncoder(d.Stdout)
			enc.SetIndent("", "  ")
			return enc.Encode(all)
		}
		show.Alarms(d.Stdout, &all, d.Now())
		return nil
	})
}

type alarmAckCmd struct {
	Flags adminFlags `embed:""`
	ID    string     `arg:"" name:"id" help:"The alarm's ID, as shown by 'cairn alarms'."`

	messageFlag `embed:""`
}

// Run is called by kong.
func (a *alarmAckCmd) Run(ctx context.Context, d Deps) error {
	return a.Flags.withClient(ctx, d, func(ctx context.Context, c *admin.Client) error {
		if err := admin.AcknowledgeAlarm.Call(ctx, c, a.ID); err != nil {
			return err
		}
		_, err := terminal.Fprintf(d.Stdout, "acknowledged %s: no more reminders\n", a.ID)
		return err
	})
}

type alarmSilenceCmd struct {
	Flags adminFlags    `embed:""`
	ID    string        `arg:"" name:"id" help:"The alarm's ID, as shown by 'cairn alarms'."`
	For   time.Duration `name:"for" default:"24h" placeholder:"DURATION" help:"How long to stop notifications (24h); 0 enables them again."`

	messageFlag `embed:""`
}

// Run is called by kong.
func (s *alarmSilenceCmd) Run(ctx context.Context, d Deps) error {
	return s.Flags.withClient(ctx, d, func(ctx context.Context, c *admin.Client) error {
		if err := admin.SilenceAlarm.Call(ctx, c, admin.SilenceRequest{ID: s.ID, For: s.For}); err != nil {
			return err
		}
		told := fmt.Sprintf("notifications for %s are disabled for %s", s.ID, s.For)
		if s.For == 0 {
			told = fmt.Sprintf("notifications for %s are enabled again", s.ID)
		}
		_, err := terminal.Fprintln(d.Stdout, told)
		return err
	})
}

type alarmTellCmd struct {
	yesFlag  `embed:""`
	Flags    adminFlags `embed:""`
	Targets  []string   `arg:"" optional:"" name:"target" help:"Event targets to notify, instead of the current ones. Without any, cairn sends no notifications."`
	RoomDays int        `name:"room-days" placeholder:"DAYS" help:"Raise an alarm if the free space will last for fewer days than this (14)."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (alarmTellCmd) Help() string {
	return `Add an event target first, and then name it here:

  cairn events target add ops mail --set server=smtp.example.com:587 --set from=cairn@example.com --set to=ops@example.com
  cairn alarms tell ops`
}

// Run is called by kong.
func (t *alarmTellCmd) Run(ctx context.Context, d Deps) error {
	return t.Flags.withClient(ctx, d, func(ctx context.Context, c *admin.Client) error {
		now, err := admin.GetAlarms.Call(ctx, c, admin.None{})
		if err != nil {
			return err
		}
		now.Alarms, now.Targets = nil, config.Entries(t.Targets)
		if t.RoomDays != 0 {
			now.CapacityDays = t.RoomDays
		}
		if err := admin.ConfigureAlarms.Call(ctx, c, now); err != nil {
			return err
		}
		told := "notifications are disabled: no event target receives alarms"
		if len(now.Targets) > 0 {
			told = fmt.Sprintf("targets that receive alarms: %s", strings.Join(now.Targets, ", "))
		}
		_, err = terminal.Fprintln(d.Stdout, told)
		return err
	})
}
