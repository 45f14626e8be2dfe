// MkDocs passes a query to Lunr, which takes "-", ":" and "*" for operators and fails on "--keep"
// or on a pasted error message. So only the words of a query go to the search worker.
'use strict';

const postToWorker = Worker.prototype.postMessage;
Worker.prototype.postMessage = function (message) {
  const query = message.query && message.query.replace(/\W+/g, ' ').trim();
  postToWorker.call(this, { ...message, query });
};
