//! Stands in for an application's web server at each site. It serves the page and the visitor's token. The list itself never
//! passes through it, because the page talks to the site's gateway.

use std::io;
use std::net::Ipv4Addr;

use actix_web::http::header::CACHE_CONTROL;
use actix_web::{App, HttpResponse, HttpServer, web};
use serde_json::json;
use weft_actors::task;

use super::WebPorts;
use super::link::SiteLink;
use crate::sites::SITES;

const FILES: [(&str, &str, &str); 3] = [
    ("/", "text/html; charset=utf-8", include_str!("index.html")),
    ("/page.css", "text/css; charset=utf-8", include_str!("page.css")),
    ("/page.js", "text/javascript; charset=utf-8", include_str!("page.js")),
];

/// Starts the web server of each site. They end with the process.
pub(super) fn start(ports: &[WebPorts; 2], tokens: [String; 2], link: SiteLink) -> io::Result<()> {
    for (at, token) in tokens.into_iter().enumerate() {
        let session = json!({
            "site": SITES[at],
            "gateway": format!("http://127.0.0.1:{}", ports[at].gateway),
            "token": token,
            "other": { "site": SITES[1 - at], "url": format!("http://127.0.0.1:{}/", ports[1 - at].page) },
        });
        let (session, link) = (session.to_string(), web::Data::new(link.clone()));
        let server = HttpServer::new(move || {
            let files = FILES.into_iter().map(|(path, kind, text)| (path, kind, text.to_owned()));
            let app = App::new().app_data(link.clone());
            let app =
                app.route("/link", web::get().to(link_state)).route("/link", web::put().to(switch_link));
            files.chain([("/session", "application/json", session.clone())]).fold(
                app,
                |app, (path, kind, text)| {
                    app.route(path, web::get().to(move || std::future::ready(uncached(kind, text.clone()))))
                },
            )
        });
        task::spawn(server.workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, ports[at].page))?.run());
    }
    Ok(())
}

fn uncached(kind: &'static str, text: String) -> HttpResponse {
    HttpResponse::Ok().insert_header((CACHE_CONTROL, "no-store")).content_type(kind).body(text)
}

async fn link_state(link: web::Data<SiteLink>) -> HttpResponse {
    uncached("application/json", link.is_cut().to_string())
}

async fn switch_link(link: web::Data<SiteLink>, is_cut: web::Json<bool>) -> HttpResponse {
    link.set_cut(is_cut.into_inner());
    link_state(link).await
}
