"""S3 and STS from moto, with the credential endpoints of EC2 and ECS.

moto accepts any credentials, so a wrapper checks expiry, signatures and the bucket's policy.
"""
import dataclasses
import datetime
import io
import json
import logging
import re
import secrets
import threading
import time

import boto3
import botocore.auth
import botocore.awsrequest
import botocore.credentials
from moto.moto_server.werkzeug_app import create_backend_app
from werkzeug import Request, Response, serving

ROLE = "arn:aws:iam::123456789012:role/backup"
logging.getLogger("werkzeug").setLevel(logging.ERROR)


@dataclasses.dataclass
class Key:
    id: str
    secret: str
    token: str
    expiry: float

    def expiration(self):
        return datetime.datetime.fromtimestamp(self.expiry, datetime.timezone.utc).isoformat()


def error(code, message=""):
    return Response(f"<Error><Code>{code}</Code><Message>{message}</Message></Error>", 403)


class Aws:
    def __init__(self):
        self.lifetime = 3600  # Of new keys, in seconds.
        self.required_encryption = None
        self.identity_token = secrets.token_hex()  # Accepted by all sources of credentials.
        self.keys = {}
        self.writers = set()  # The IDs of the keys that have stored an object.
        self._apps = {name: create_backend_app(name) for name in ("s3", "sts")}
        self._server = serving.make_server("127.0.0.1", 0, self._serve, threaded=True)
        self.url = f"http://127.0.0.1:{self._server.port}"
        self.user = self._issue()
        self.bucket = f"backups-{secrets.token_hex(4)}"
        self.s3 = boto3.client("s3", "us-east-1", endpoint_url=self.url,
                               aws_access_key_id=self.user.id,
                               aws_secret_access_key=self.user.secret,
                               aws_session_token=self.user.token)

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever).start()
        self.s3.create_bucket(Bucket=self.bucket)
        return self

    def __exit__(self, *_):
        self._server.shutdown()

    def user_environment(self):
        return {"AWS_ENDPOINT_URL": self.url, "AWS_ACCESS_KEY_ID": self.user.id,
                "AWS_SECRET_ACCESS_KEY": self.user.secret, "AWS_SESSION_TOKEN": self.user.token}

    def _issue(self, *parts):
        key = Key(*(parts or [secrets.token_hex(10) for _ in range(3)]),
                  time.time() + self.lifetime)
        self.keys[key.id] = key
        return key

    @Request.application
    def _serve(self, request):
        request.environ["wsgi.input"] = io.BytesIO(request.get_data())
        if request.path.startswith(("/latest/", "/credentials")):
            return self._serve_credentials(request)
        if request.path == "/":
            return self._serve_sts(request)
        return self._check_signature(request) or self._check_policy(request) or self._apps["s3"]

    def _serve_credentials(self, request):
        if request.path == "/latest/api/token" and request.method == "PUT":
            return Response(self.identity_token)
        header = "x-aws-ec2-metadata-token" if "latest" in request.path else "authorization"
        if request.headers.get(header) != self.identity_token:
            return Response(status=401)
        if request.path.endswith("/"):
            return Response("backup")
        key = self._issue()
        token_field = "SessionToken" if "process" in request.args else "Token"
        return Response(json.dumps({"Version": 1, "AccessKeyId": key.id, token_field: key.token,
                                    "SecretAccessKey": key.secret, "Expiration": key.expiration()}))

    def _serve_sts(self, request):
        if request.form.get("WebIdentityToken") != self.identity_token:
            if failure := self._check_signature(request):
                return failure
        text = Response.from_app(self._apps["sts"], request.environ).get_data(as_text=True)
        key = self._issue(*(re.search(f"<{name}>(.*?)<", text)[1]
                            for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")))
        return Response(re.sub("(?<=<Expiration>)[^<]*", key.expiration(), text))

    def _check_signature(self, request):
        match = re.search(r"=(\w+)/\d+/(.+)/(\w+)/aws4_request, SignedHeaders=(.+), Signature=(.+)",
                          request.headers.get("authorization", ""))
        if not match or match[1] not in self.keys:
            return error("InvalidAccessKeyId")
        key = self.keys[match[1]]
        if time.time() > key.expiry or request.headers["x-amz-security-token"] != key.token:
            return error("ExpiredToken", key.token)  # Amazon S3 also repeats the token.
        signed = botocore.awsrequest.AWSRequest(
            request.method, self.url + request.environ["RAW_URI"],
            {name: request.headers[name] for name in match[4].split(";")}, request.get_data())
        signed.context["timestamp"] = request.headers["x-amz-date"]
        signer = botocore.auth.S3SigV4Auth(botocore.credentials.Credentials(key.id, key.secret),
                                           match[3], match[2])
        text = signer.string_to_sign(signed, signer.canonical_request(signed))
        if signer.signature(text, signed) != match[5]:
            return error("SignatureDoesNotMatch")
        if request.method == "PUT":
            self.writers.add(key.id)
        return None

    def _check_policy(self, request):
        creates_object = request.method in ("PUT", "POST") and "uploadId" not in request.args
        encryption = request.headers.get("x-amz-server-side-encryption")
        if creates_object and self.required_encryption not in (None, encryption):
            return error("AccessDenied")
        return None
