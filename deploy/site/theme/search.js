// Lets the search find flags. Its query language reads a leading dash as "exclude this word" and
// splits words at other dashes, so those become wildcards on the way to the search worker.
{
  const post = Worker.prototype.postMessage;
  Worker.prototype.postMessage = function (message) {
    if (typeof message.data === "string") {
      message = {...message, data: message.data.replace(/(^|\s)-+/g, "$1").replaceAll("-", "*")};
    }
    post.call(this, message);
  };
}
