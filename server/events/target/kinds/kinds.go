// Package kinds is the table of all kinds of targets, with the client libraries that they need.
package kinds

import (
	"slices"

	"cairn/server/events/target/amqp"
	"cairn/server/events/target/aws"
	"cairn/server/events/target/catalog"
	"cairn/server/events/target/kafka"
	"cairn/server/events/target/mail"
	"cairn/server/events/target/mqtt"
	"cairn/server/events/target/nats"
	"cairn/server/events/target/postgres"
	"cairn/server/events/target/redis"
)

// All are all kinds, by name.
func All() catalog.Catalog {
	return catalog.Catalog{
		{Name: "amqp", Help: "An exchange of an AMQP 0.9.1 broker, such as RabbitMQ.", Settings: amqpSettings(), Adapter: amqpAdapter},
		{Name: "kafka", Help: "A Kafka topic.", Settings: kafkaSettings(), Adapter: kafkaAdapter},
		{Name: "lambda", Help: "An AWS Lambda function.", Settings: awsSettings("name or ARN of the function"), Adapter: awsAdapter(aws.Lambda)},
		catalog.Log(),
		{Name: "mail", Help: "An e-mail address: for alarms, or for a few events.", Settings: mailSettings(), Adapter: mailAdapter},
		{Name: "mqtt", Help: "A topic of an MQTT 5 broker.", Settings: mqttSettings(), Adapter: mqttAdapter},
		{Name: "nats", Help: "A subject of NATS that a JetStream stream captures.", Settings: natsSettings(), Adapter: natsAdapter},
		{Name: "postgres", Help: "A table of a PostgreSQL database.", Settings: postgresSettings(), Adapter: postgresAdapter},
		{Name: "redis", Help: "A Redis stream.", Settings: redisSettings(), Adapter: redisAdapter},
		{Name: "sns", Help: "A topic of AWS SNS or a compatible service.", Settings: awsSettings("ARN of the topic"), Adapter: awsAdapter(aws.SNS)},
		{Name: "sqs", Help: "A queue of AWS SQS or a compatible service.", Settings: awsSettings("URL of the queue, with the host of the service"), Adapter: awsAdapter(aws.SQS)},
		catalog.Webhook(),
	}
}

// byValue is for packages whose Validate takes the configuration by value.
func byValue[C any](validate func(C) error) func(*C) error {
	return func(c *C) error { return validate(*c) }
}

// withTLS appends the settings of TLS where it is chosen by a setting.
func withTLS(s ...catalog.Setting) []catalog.Setting {
	return slices.Concat(s, []catalog.Setting{{Name: "tls", Help: "true: use TLS", Default: "false"}}, catalog.Certificates())
}

func mailSettings() []catalog.Setting {
	return slices.Concat([]catalog.Setting{
		{Name: "server", Help: "HOST:PORT of the SMTP server, such as smtp.example.com:587", Required: true},
		{Name: "from", Help: "sender address", Required: true},
		{Name: "to", Help: "recipient addresses, separated by commas", Required: true},
		{Name: "user", Help: "user name, with password"},
		{Name: "password", Help: "password of the user", Secret: true},
		{Name: "oauth-token-url", Help: "URL that issues tokens, instead of a password, such as https://login.microsoftonline.com/TENANT/oauth2/v2.0/token"},
		{Name: "oauth-client-id", Help: "client ID of the application"},
		{Name: "oauth-client-secret", Help: "client secret of the application", Secret: true},
		{Name: "oauth-scope", Help: "scope of the tokens, such as https://outlook.office365.com/.default"},
		catalog.ConcurrentBatches(),
		catalog.Timeout("maximum time for each response, except the one to the text of an e-mail, such as 10s"),
		{Name: "tls", Help: "true: use TLS from the start, as on port 465; false: use STARTTLS if the server offers it", Default: "false"},
	}, catalog.Certificates())
}

func mailAdapter(v *catalog.Values) *catalog.Adapter {
	return catalog.AdapterOf(mail.Config{
		Server: v.Line("server"), From: v.Line("from"), To: v.List("to"), User: v.Text("user"), Password: v.Text("password"),
		OAuth:    mail.OAuth{TokenURL: v.Line("oauth-token-url"), ClientID: v.Text("oauth-client-id"), ClientSecret: v.Text("oauth-client-secret"), Scope: v.Line("oauth-scope")},
		FirstTLS: v.Truth("tls"), TLS: v.TLS(), Timeout: v.Duration("timeout"),
	}, byValue(mail.Config.Validate), mail.Open)
}

func natsSettings() []catalog.Setting {
	return withTLS(
		catalog.Setting{Name: "servers", Help: "HOST:PORT of the servers, separated by commas", Required: true},
		catalog.Setting{Name: "subject", Help: "subject to publish to", Required: true},
		catalog.Setting{Name: "stream", Help: "stream that must capture the subject (default: any stream)"},
		catalog.Setting{Name: "user", Help: "user name, with password"},
		catalog.Setting{Name: "password", Help: "password of the user", Secret: true},
		catalog.Setting{Name: "token", Help: "token, instead of user and password", Secret: true},
		catalog.Setting{Name: "creds-file", Help: "file on every node with a JWT and an nkey, instead of user and password"},
		catalog.Setting{Name: "nkey-seed", Help: "seed of an nkey, instead of user and password", Secret: true},
		catalog.Setting{Name: "window", Help: "maximum number of unacknowledged messages", Default: "256"},
		catalog.ConcurrentBatches(),
		catalog.Timeout("maximum time for connecting and for each acknowledgement, such as 10s"),
	)
}

func natsAdapter(v *catalog.Values) *catalog.Adapter {
	return catalog.AdapterOf(nats.Config{
		Servers: v.List("servers"), Subject: v.Text("subject"), Stream: v.Text("stream"), User: v.Text("user"), Password: v.Text("password"),
		Token: v.Text("token"), CredsFile: v.Text("creds-file"), NKeySeed: v.Text("nkey-seed"), TLS: v.OptionalTLS(), Window: v.Small("window"), Timeout: v.Duration("timeout"),
	}, (*nats.Config).Validate, nats.Open)
}

func kafkaSettings() []catalog.Setting {
	return withTLS(
		catalog.Setting{Name: "brokers", Help: "HOST:PORT of some of the brokers, separated by commas", Required: true},
		catalog.Setting{Name: "topic", Help: "topic to write to; it must exist", Required: true},
		catalog.Setting{Name: "sasl", Help: "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 (default: no login)"},
		catalog.Setting{Name: "user", Help: "user name, with sasl"},
		catalog.Setting{Name: "password", Help: "password, with sasl", Secret: true},
		catalog.Setting{Name: "max-message-bytes", Help: "maximum size of a message, as in the topic's max.message.bytes", Default: "1000012"},
		catalog.Setting{Name: "window", Help: "maximum number of unacknowledged records", Default: "1000"},
		catalog.ConcurrentBatches(),
		catalog.Timeout("maximum time for a batch, such as 10s"),
	)
}

func kafkaAdapter(v *catalog.Values) *catalog.Adapter {
	return catalog.AdapterOf(kafka.Config{
		Brokers: v.List("brokers"), Topic: v.Text("topic"), SASL: v.Text("sasl"), User: v.Text("user"), Password: v.Text("password"),
		TLS: v.OptionalTLS(), MaxMessageBytes: v.Small("max-message-bytes"), Window: v.Small("window"), Timeout: v.Duration("timeout"),
	}, (*kafka.Config).Validate, kafka.Open)
}

func redisSettings() []catalog.Setting {
	return withTLS(
		catalog.Setting{Name: "address", Help: "HOST:PORT of one or more servers, separated by commas; cairn uses the one that accepts writes", Required: true},
		catalog.Setting{Name: "stream", Help: "key of the stream", Required: true},
		catalog.Setting{Name: "db", Help: "number of the database", Default: "0"},
		catalog.Setting{Name: "max-len", Help: "approximate maximum number of entries in the stream; 0: no limit", Default: "0"},
		catalog.Setting{Name: "user", Help: "ACL user (default: default)"},
		catalog.Setting{Name: "password", Help: "password of the user", Secret: true},
		catalog.Setting{Name: "window", Help: "maximum number of messages in a transaction", Default: "100"},
		catalog.ConcurrentBatches(),
		catalog.Timeout("maximum time for connecting and for each transaction, such as 10s"),
	)
}

func redisAdapter(v *catalog.Values) *catalog.Adapter {
	return catalog.AdapterOf(redis.Config{
		Addresses: v.List("address"), DB: v.Small("db"), Stream: v.Text("stream"), MaxLen: v.Number("max-len"), User: v.Text("user"), Password: v.Text("password"),
		TLS: v.OptionalTLS(), Window: v.Small("window"), Timeout: v.Duration("timeout"),
	}, (*redis.Config).Validate, redis.Open)
}

func amqpSettings() []catalog.Setting {
	return withTLS(
		catalog.Setting{Name: "address", Help: "HOST:PORT", Required: true},
		catalog.Setting{Name: "vhost", Help: "the virtual host", Default: "/"},
		catalog.Setting{Name: "user", Help: "user name, with password (default: guest)"},
		catalog.Setting{Name: "password", Help: "password of the user", Secret: true},
		catalog.Setting{Name: "exchange", Help: "exchange to publish to (default: the default exchange, which delivers to the queue named by the routing key)"},
		catalog.Setting{Name: "routing-key", Help: "routing key of all messages"},
		catalog.ConcurrentBatches(),
		catalog.Timeout("maximum time for connecting and for each batch of messages, such as 10s"),
	)
}

func amqpAdapter(v *catalog.Values) *catalog.Adapter {
	return catalog.AdapterOf(amqp.Config{
		Address: v.Line("address"), VHost: v.Text("vhost"), User: v.Text("user"), Password: v.Text("password"), TLS: v.OptionalTLS(),
		Exchange: v.Text("exchange"), RoutingKey: v.Text("routing-key"), Timeout: v.Duration("timeout"),
	}, byValue(amqp.Config.Validate), amqp.Open)
}

func mqttSettings() []catalog.Setting {
	return withTLS(
		catalog.Setting{Name: "address", Help: "HOST:PORT", Required: true},
		catalog.Setting{Name: "topic", Help: "topic to publish to, without wildcards", Required: true},
		catalog.Setting{Name: "user", Help: "user name, if the broker requires one"},
		catalog.Setting{Name: "password", Help: "password of the user", Secret: true},
		catalog.Setting{Name: "allow-no-subscribers", Help: "false: resend messages that the broker drops because they have no subscribers", Default: "true"},
		catalog.ConcurrentRequests(),
		catalog.Timeout("maximum time for connecting and for each message, such as 10s"),
	)
}

func mqttAdapter(v *catalog.Values) *catalog.Adapter {
	return catalog.AdapterOf(mqtt.Config{
		Address: v.Line("address"), User: v.Text("user"), Password: v.Text("password"), TLS: v.OptionalTLS(), Topic: v.Text("topic"),
		NeedSubscribers: !v.Truth("allow-no-subscribers"), Timeout: v.Duration("timeout"),
	}, byValue(mqtt.Config.Validate), mqtt.Open)
}

func postgresSettings() []catalog.Setting {
	return withTLS(
		catalog.Setting{Name: "address", Help: "HOST:PORT of one or more servers, separated by commas; cairn uses the one that accepts writes", Required: true},
		catalog.Setting{Name: "database", Help: "name of the database", Required: true},
		catalog.Setting{Name: "user", Help: "user name", Required: true},
		catalog.Setting{Name: "password", Help: "password of the user", Secret: true},
		catalog.Setting{Name: "schema", Help: "schema of the table (default: from the user's search_path)"},
		catalog.Setting{Name: "table", Help: "table to insert rows into", Required: true},
		catalog.Setting{Name: "create-table", Help: "true: create the table if it does not exist", Default: "false"},
		catalog.ConcurrentBatches(),
		catalog.Timeout("maximum time for connecting and for each batch, such as 10s"),
	)
}

func postgresAdapter(v *catalog.Values) *catalog.Adapter {
	return catalog.AdapterOf(postgres.Config{
		Addresses: v.List("address"), Database: v.Text("database"), User: v.Text("user"), Password: v.Text("password"), TLS: v.OptionalTLS(),
		Schema: v.Text("schema"), Table: v.Text("table"), CreateTable: v.Truth("create-table"), Timeout: v.Duration("timeout"),
	}, byValue(postgres.Config.Validate), postgres.Open)
}

func awsSettings(resource string) []catalog.Setting {
	return catalog.WithCertificates(
		catalog.Setting{Name: "region", Help: "AWS region, such as eu-central-1", Required: true},
		catalog.Setting{Name: "resource", Help: resource, Required: true},
		catalog.Setting{Name: "endpoint", Help: "http:// or https:// and a host (default: the host in the queue's URL, or the AWS endpoint of the region)"},
		catalog.Setting{Name: "access-key-id", Help: "access key with permission to send", Required: true},
		catalog.Setting{Name: "secret-access-key", Help: "secret key of the access key", Secret: true, Required: true},
		catalog.Setting{Name: "session-token", Help: "session token of temporary credentials", Secret: true},
		catalog.ConcurrentRequests(),
		catalog.Timeout("maximum time for a request, such as 10s"),
	)
}

func awsAdapter(s aws.Service) func(*catalog.Values) *catalog.Adapter {
	return func(v *catalog.Values) *catalog.Adapter {
		return catalog.AdapterOf(aws.Config{
			Service: s, Region: v.Text("region"), Endpoint: v.Line("endpoint"), Resource: v.Line("resource"), AccessKeyID: v.Text("access-key-id"),
			SecretAccessKey: v.Text("secret-access-key"), SessionToken: v.Text("session-token"), TLS: v.TLS(), Timeout: v.Duration("timeout"),
		}, byValue(aws.Config.Validate), aws.Open)
	}
}
