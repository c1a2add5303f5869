// The order of search results. References and overviews have nearly every word, so they rank below the guide's pages.
{
  const overview = /^(README|docs\/(reference|runbook|guide\/(why-verdict|concepts)))\b/;
  const search = elasticlunr.Index.prototype.search;
  elasticlunr.Index.prototype.search = function (query, options) {
    const results = search.call(this, query, options);
    for (const result of results) {
      if (overview.test(window.search.doc_urls[result.ref])) result.score *= 0.5;
    }
    return results.sort((first, second) => second.score - first.score);
  };
}
