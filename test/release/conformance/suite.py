"""What run.sh needs of Python: the suite's configuration, a pytest plugin, and the count."""

import configparser
import os
import shutil
import sys
import xml.etree.ElementTree

import pytest


def configure(path, workers):
    """Writes the suite's configuration for each worker and the server at ENDPOINT, which says itself who the keys belong to."""
    for worker in range(int(workers)):
        write_configuration(f"{path}.gw{worker}", worker)
    shutil.copy(path + ".gw0", path)


def client(service, keys):
    import boto3

    return boto3.client(service, endpoint_url="http://" + os.environ["ENDPOINT"], region_name="us-east-1",
                        aws_access_key_id=keys["access_key"], aws_secret_access_key=keys["secret_key"])


def user(owner, name):
    """A new user of an account who may use S3: to the functions about IAM the second one is that, and not another account."""
    iam = client("iam", owner)
    iam.create_user(UserName=name)
    iam.attach_user_policy(UserName=name, PolicyArn="arn:aws:iam::aws:policy/AmazonS3FullAccess")
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return {"user_id": name, "display_name": name, "email": name + "@example.com",
            "access_key": key["AccessKeyId"], "secret_key": key["SecretAccessKey"]}


def write_configuration(path, worker):
    host, port = os.environ["ENDPOINT"].rsplit(":", 1)

    def account(name):
        keys = {"access_key": os.environ.get(name + "_KEY", f"{name}KEY{worker}"),
                "secret_key": os.environ.get(name + "_SECRET", f"the-secret-of-{name.lower()}-{worker}")}
        owner = client("s3", keys).list_buckets()["Owner"]
        return {"user_id": owner["ID"], "display_name": owner.get("DisplayName", owner["ID"]),
                "email": name.lower() + "@example.com", **keys}

    main, alt = account("MAIN"), account("ALT")
    conf = configparser.RawConfigParser()
    conf["DEFAULT"] = {"host": host, "port": port, "is_secure": "False", "ssl_verify": "False"}
    conf["fixtures"] = {"bucket prefix": "t-{random}-"}
    # Objects may go to these classes on any day; to those of infrequent access not before the 30th.
    conf["s3 main"] = {**main, "api_name": "us-east-1", "storage_classes": "GLACIER, DEEP_ARCHIVE"}
    kms = client("kms", main)
    for option in "kms_keyid", "kms_keyid2":
        conf["s3 main"][option] = kms.create_key()["KeyMetadata"]["Arn"]
    if days := os.environ.get("LC_DEBUG"):
        conf["s3 main"]["lc_debug_interval"] = days
    conf["s3 alt"] = user(main, f"second{worker}") if os.environ.get("SUITE") == "iam" else alt
    # There are no tenants: what needs them fails for what it asks, not for want of a section.
    conf["s3 tenant"] = {**alt, "tenant": "none"}
    conf["iam"], conf["iam root"], conf["iam alt root"], conf["webidentity"] = main, main, alt, {}
    if provider := os.environ.get("PROVIDER"):
        conf.read(provider)
    with open(path, "w", encoding="utf-8") as f:
        conf.write(f)


def pytest_configure(config):
    """Each worker has its own accounts. A bucket that one test leaves behind (with locked objects in it) must not fail those that come after it."""
    import boto3
    import s3tests.functional as functional
    import s3tests.functional.iam as identities

    if "PYTEST_XDIST_WORKER" in os.environ:
        os.environ["S3TEST_CONF"] += "." + os.environ["PYTEST_XDIST_WORKER"]
    remove = functional.nuke_prefixed_buckets

    def tolerant(*args, **kwargs):
        try:
            remove(*args, **kwargs)
        except Exception as e:  # whatever it is, it is not what the test is about
            print("left behind:", e)

    functional.nuke_prefixed_buckets = tolerant
    # Users can't be removed while they are in a group, and the suite does not take them out.
    forget_user = identities.nuke_user

    def alone(iam, name):
        for group in iam.list_groups_for_user(UserName=name)["Groups"]:
            iam.remove_user_from_group(UserName=name, GroupName=group["GroupName"])
        forget_user(iam, name)

    identities.nuke_user = alone
    # Some clients have an empty region, which no signature can name.
    def somewhere(make):
        return lambda *args, **kwargs: make(*args, **({**kwargs, "region_name": "us-east-1"} if kwargs.get("region_name") == "" else kwargs))

    boto3.client, boto3.resource = somewhere(boto3.client), somewhere(boto3.resource)


def forget():
    """Removes what functions that want an identity provider leave behind when they fail: all use the same names."""
    import s3tests.functional as functional

    iam = functional.get_iam_client()
    for provider in iam.list_open_id_connect_providers()["OpenIDConnectProviderList"]:
        iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=provider["Arn"])
    s3 = functional.get_client()
    for bucket in s3.list_buckets()["Buckets"]:
        if bucket["Name"] in ("test1", "test2"):
            functional.nuke_bucket(s3, bucket["Name"])


def replaced(value, names):
    """A request or an answer with other names in its texts."""
    if isinstance(value, str):
        for old, new in names:
            value = value.replace(old, new)
        return value
    if isinstance(value, dict):
        return {k: replaced(v, names) for k, v in value.items()}
    return [replaced(v, names) for v in value] if isinstance(value, list) else value


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item):
    """The functions about IAM and STS write some names as Ceph has them: ARNs without the number of the account, and claims of tokens. They are sent as AWS has them, and
    test_sts.py gets them back as it wants them.

    AWS wants to be told, too, for whom a provider makes tokens, and that the tags of a bucket count; and the provider is not where the suite has its own.
    """
    import botocore.client
    import s3tests.functional as functional

    call = botocore.client.BaseClient._make_api_call
    sts = item.module.__name__.endswith("test_sts")
    if not sts and not item.module.__name__.endswith("test_iam") or "caller_identity" in item.name:
        yield
        return
    conf = configparser.RawConfigParser()
    conf.read(os.environ["S3TEST_CONF"])
    web, number = conf["webidentity"], functional.config.iam_root_user_id
    sent = [("arn:aws:iam:::assumed-role/", f"arn:aws:sts::{number}:assumed-role/"), ("arn:aws:iam:::", f"arn:aws:iam::{number}:")]
    if web.get("provider"):
        sent += [("localhost:8080", web["provider"]), (":app_id", ":aud"), (":azp", ":aud"), ("s3:ResourceTag/", "s3:BucketTag/")]
        if item.get_closest_marker("webidentity_test"):
            forget()

    def translated(self, operation, params):
        params = replaced(params, sent)
        if operation == "CreateOpenIDConnectProvider" and sts:
            params["ClientIDList"] = [web["aud"]]
        elif operation == "CreateOpenIDConnectProvider":
            params["Url"] = params["Url"].replace("http://", "https://")  # which AWS wants
        answer = call(self, operation, params)
        if not sts:
            return answer
        if operation == "PutBucketTagging":
            call(self, "PutBucketAbac", {"Bucket": params["Bucket"], "AbacStatus": {"Status": "Enabled"}})
        return replaced(answer, [(f"arn:aws:iam::{number}:", "arn:aws:iam:::")])

    botocore.client.BaseClient._make_api_call = translated
    yield
    botocore.client.BaseClient._make_api_call = call


class Response(dict):
    """A response that the suite can read like that of an operation and like that of an exception."""

    @property
    def response(self):
        return self


def expect(status, code, call, **params):
    """Calls an operation, fails unless it returns AWS's status and error code, and returns the response. The functions that aws.tsv changes use it."""
    from botocore.exceptions import ClientError

    try:
        response = call(**params)
    except ClientError as e:
        response = e.response
    response = Response({"Error": {"Code": ""}, **response})
    got = response["ResponseMetadata"]["HTTPStatusCode"], response["Error"]["Code"]
    assert got == (status, code)
    return response


def summary(junit, failed):
    """Prints how many functions passed, and writes those that failed with the first line of their error."""
    errors, seen = {}, {}
    for case in xml.etree.ElementTree.parse(junit).iter("testcase"):
        name = (case.get("name") or "").split("[")[0]
        if not name:
            continue
        state = "passed"
        for kind in ("failure", "error", "skipped"):
            found = case.find(kind)
            if found is not None:
                state = "skipped" if kind == "skipped" else "failed"
                if state == "failed":
                    errors.setdefault(name, " ".join((found.get("message") or kind).split())[:300])
        seen.setdefault(name, set()).add(state)
    counts = {"passed": 0, "failed": 0, "skipped": 0}
    for states in seen.values():
        counts["failed" if "failed" in states else "passed" if "passed" in states else "skipped"] += 1
    with open(failed, "w", encoding="utf-8") as f:
        for name in sorted(errors):
            f.write(f"{name}\t{errors[name]}\n")
    print(", ".join(f"{n} {state}" for state, n in counts.items()), "of", len(seen), "functions")


def main(args):
    command, *args = args
    if command == "test":
        return pytest.main(args)
    {"configure": configure, "summary": summary}[command](*args)
    return 0
